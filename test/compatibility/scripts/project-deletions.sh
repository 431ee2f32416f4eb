# Releases delete files of a read-only directory: first a small one, then the source maps, which are most of its bytes.
mkdir dist
for file in app.js app.js.map vendor.js.map; do head -c 200000 /dev/urandom >dist/$file; done
echo first | tee dist/index.html >dist/old.html
write_compose "web: {$SERVER, volumes: ['./dist:/var/www:ro']}"
served() { in_task web sh -c 'ls /var/www; cat /var/www/index.html'; }

text first 'deploy && served'
text small-file 'rm dist/old.html && deploy && served'
text source-maps 'rm dist/*.map && echo second >dist/index.html && deploy && served'
text next-release 'echo third >dist/index.html && deploy && served'
