title: Update a service, and roll back a broken version

task: |
  The service web runs two replicas of localhost/web. A rolling update replaces
  one task at a time, so the others keep serving, and it pauses when a new task
  fails. The swarm remembers the previous version for a rollback.

  1. Update web to the image localhost/web:2, and fetch its page:
       shoal lab exec client curl -s http://m1:8080/
  2. Update it to localhost/web:broken, which exits at once. How many tasks does
     the update replace? Does the page still answer?
  3. Roll back, so that both replicas run localhost/web:2 again.

  Commands: shoal service update, shoal service ps, shoal service logs,
            shoal service rollback
  Manual:   docs/manual/services.md, "Update and roll back"

lab:
  hosts:
    m1: {}
    w1: {}

setup: |
  shoal build --quiet --tag localhost/web:2 - <<'END'
  FROM localhost/web
  COPY <<PAGE /var/www/index.html
  <h1>Version 2</h1>
  PAGE
  END
  shoal build --quiet --tag localhost/web:broken - <<'END'
  FROM localhost/web
  CMD ["httpd", "-f", "-h", "/missing"]
  END
  shoal service create --quiet --name web --replicas 2 --publish 8080:80 --update-monitor 3s localhost/web

checks:
  - goal: web was updated to version 2, then to the broken version, and rolled back
    timeline:
      - { subject: web, message: 'localhost/web:2', missing: 'web was not updated to localhost/web:2 yet' }
      - { subject: web, message: 'localhost/web:broken', missing: 'web was not updated to localhost/web:broken after that' }
      - { subject: web, message: was rolled back, missing: web was not rolled back after that }
    hint: Another update to version 2 is no rollback. If you have made one, repeat steps 2 and 3.
  - goal: Both replicas run version 2
    services:
      web: { original: true, image: 'localhost/web:2', replicas: 2 }

solution: |
  shoal service update --image localhost/web:2 web
  shoal service update --image localhost/web:broken web || shoal service ps web
  shoal service rollback web
