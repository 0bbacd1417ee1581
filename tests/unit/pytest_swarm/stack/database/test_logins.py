"""The accounts that a stack declares for its database."""

from pytest_swarm.stack.database.catalog import client_command
from pytest_swarm.stack.database.logins import MYSQL, POSTGRES, DatabaseLogin, declared_ports, logins_for


def test_the_administrator_comes_first_and_the_application_s_accounts_follow() -> None:
    own = {"MYSQL_ROOT_PASSWORD": "r", "MYSQL_USER": "u", "MYSQL_PASSWORD": "p"}
    application = {"DATABASE_URL": "mysql2://ann:p%40ss@db:3306/shop?x=1", "OTHER": "postgres://no:no@pg/no"}
    unrelated = {"SMTP_USER": "mail", "SMTP_PASSWORD": "m", "WORDPRESS_DB_USER": "wp", "WORDPRESS_DB_PASSWORD": "w"}

    assert logins_for(MYSQL, own, [application, unrelated]) == [
        DatabaseLogin("root", "r"),
        DatabaseLogin("u", "p"),
        DatabaseLogin("ann", "p@ss", "shop"),
        DatabaseLogin("wp", "w"),
    ]


def test_without_variables_the_sessions_and_the_healthcheck_name_the_user() -> None:
    hints = "postgres: checkpointer\npostgres: app shop 10.0.1.4(5123) idle\nCMD pg_isready -U probe"

    assert logins_for(POSTGRES, {}, [], hints) == [
        DatabaseLogin("postgres"),
        DatabaseLogin("app", "", "shop"),
        DatabaseLogin("probe"),
    ]


def test_a_password_is_never_an_argument() -> None:
    for dialect in (POSTGRES, MYSQL):
        arguments, environment = client_command(dialect, "client", DatabaseLogin("ann", "hunter2"), 1234, "SELECT 1")
        assert "hunter2" not in " ".join(arguments)
        assert "hunter2" in environment.values()


def test_the_declared_ports_come_before_the_default() -> None:
    application = {"DATABASE_URL": "postgres://ann:1234@db:6001/shop", "PORT": "8080", "CACHE": "redis://cache:6379"}

    assert declared_ports(POSTGRES, {"PGPORT": "6000"}, [application], "postgres -p 6543") == [6543, 6000, 6001, 5432]
