SQLALCHEMY_DATABASE_URI = "postgresql://app@db/app"
SECRET_KEY = "only-for-the-benchmark"
SESSION_COOKIE_SECURE = False
MAIL_SUPPRESS_SEND = True
