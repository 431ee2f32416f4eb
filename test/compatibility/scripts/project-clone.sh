# The next release comes from a clone, which lacks the data that Git ignores.
mkdir -p first/{site,data}
cd first
echo first >site/index.html
echo row >data/rows
write_compose "web: {$SERVER, volumes: ['./site:/var/www:ro', './data:/data']}"
served() { in_task web cat /var/www/index.html /data/rows; }

text first 'deploy && served'
in_task web sh -c 'echo order >>/data/rows'
mkdir ../second
cp -r compose.yaml site ../second
cd ../second
text clone 'echo second >site/index.html && deploy && served'
cd ../first
text cleaned 'rm -r data && echo third >site/index.html && deploy && served'
