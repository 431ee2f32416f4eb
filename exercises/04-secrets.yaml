title: Move a password into a secret

task: |
  The service db gets its password in an environment variable, so everybody who
  may inspect the service can read it. A secret is stored encrypted, is only sent
  to the nodes that need it, and appears in the container as a file in memory.

  1. Find the password in the service's specification.
  2. Store it in a secret named db_password.
  3. Give db that secret, as /run/secrets/db_password, and remove the variable.
  4. Inspect the secret: is its value shown?
  5. Inspect db again: PreviousSpec, which is kept for a rollback, still has the
     password. Moving a password that has leaked does not make it secret again.
     On a real system, you have to change it too.

  Commands: shoal service inspect, shoal secret create, shoal service update,
            shoal secret inspect, shoal exec db.1 COMMAND
  Manual:   docs/manual/secrets.md

lab:
  hosts:
    m1: {}
    w1: {}

setup: |
  shoal service create --quiet --name db --env DB_PASSWORD=k7-Tq2-x9 --update-monitor 1s localhost/web

checks:
  - goal: There is a secret named db_password
    secrets:
      db_password: {}
  - goal: db reads its password from /run/secrets/db_password
    services:
      db: { secrets: [db_password] }
    exec:
      db:
        run: grep -qx k7-Tq2-x9 /run/secrets/db_password
        missing: a task of db does not find the password in that file
    hint: The secret has to contain the password and nothing else.
  - goal: The password is no longer in the specification of db
    services:
      db: { spec-without: k7-Tq2-x9 }

solution: |
  shoal service inspect --format '{{.Spec.TaskTemplate.ContainerSpec.Env}}' db
  printf k7-Tq2-x9 | shoal secret create db_password -
  shoal service update --secret-add db_password --env-rm DB_PASSWORD db
  shoal exec db.1 cat /run/secrets/db_password
