from pyramid.paster import get_app, setup_logging

setup_logging("kinto.ini")
application = get_app("kinto.ini")
