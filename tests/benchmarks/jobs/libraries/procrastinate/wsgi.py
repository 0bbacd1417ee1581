import tasks
import web

tasks.app.open()
application = web.application
