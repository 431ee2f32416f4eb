// Deploys that find containers, networks or volumes of Compose (docs/reference/projects.md).
import { ONE_OFF_COMMAND, oneOffContainers } from '../containers.js'
import { NO_SERVICES, PROTECT, STACK, scenario } from './scripted-project.js'

const UPLOADS = { mounts: ['./uploads:/data/uploads'] }
const SIZED = { labels: { 'shoal.size': '256M' } }

scenario(
  "a deploy keeps the cluster's data although `compose up` has left containers",
  { services: { db: UPLOADS } },
  async (_, shop) => {
    await shop.deploy()
    shop.write('db', '/data/uploads')
    await shop.run('stack rm shop', { revision: NO_SERVICES })
    await shop.run('compose up -d')
    await shop.deploy({ output: /Takeover from.*Data \.\/uploads: keep the data on m1/s })
  },
)

scenario(
  'a deploy that finds only a network of `compose up` converts the data before it starts the services',
  { services: { web: UPLOADS } },
  async (_, shop) => {
    await shop.deploy()
    shop.write('web', '/data/uploads')
    await shop.run('stack rm shop', { revision: NO_SERVICES })
    await shop.run('compose up -d')
    await shop.run('compose rm -f -s')
    await shop.run(PROTECT)
    await shop.deploy({ output: /Converted and verified shop_data.group/ })
  },
)

scenario(
  'the remedy for the containers of Compose also removes those of `compose run`',
  { services: { web: { mounts: ['db:/data/named'] } } },
  async (_, shop) => {
    const oneOff = () => oneOffContainers(shop.sim, STACK)[0]
    const command = shop.checkout.start(`compose run --yes web ${ONE_OFF_COMMAND}`)
    await shop.sim.until('the one-off container runs', oneOff, 60_000)
    oneOff()!.end(0)
    await command.ended
    await shop.refuse('deploy --data empty', /"shoal compose down --remove-orphans --volumes"/)
    await shop.run('compose down --remove-orphans --volumes')
    await shop.run('deploy --data empty', { output: /Service shop_web {2}Converged/ })
  },
)

scenario(
  'a directory that the engine has created replaces no files, also if a container mounts it read-only',
  {
    services: {
      db: { mounts: ['./site/assets:/etc/app/assets'] },
      web: { dependsOn: 'db', mounts: ['./site/assets:/etc/app/assets:ro'] },
    },
    files: { './site/assets/style.css': 'v1' },
  },
  async (_, shop) => {
    await shop.run('compose up -d')
    await shop.deploy({ output: /Takeover from.*Data \.\/site\/assets: copy \d+B/s })
  },
)

scenario(
  'a new group gets the node of a volume that its services mount too',
  {
    hosts: 'm1 m2',
    services: { web: { mounts: ['./conf:/etc/app/conf', 'index:/data/index'] } },
    volumes: { index: SIZED },
    files: { './conf/main.conf': 'main' },
  },
  async (_, shop) => {
    await shop.run(PROTECT)
    await shop.run('compose create', {}, { host: 'm2' })
    await shop.run('compose down', {}, { host: 'm2' })
    await shop.run('deploy --data copy', { output: /Data \.\/conf {2}Copying to m2/ })
  },
)

scenario(
  '`stack rm --volumes` deletes a volume that the stack has taken over, with its retired copy, and names an older one that it keeps',
  {
    hosts: 'm1 m2',
    services: { web: { mounts: ['index:/data/index', 'db:/data/db', 'logs:/logs'] } },
    volumes: { index: SIZED, logs: SIZED },
  },
  async (_, shop) => {
    await shop.run('volume create --label shoal.size=256M shop_logs')
    await shop.run('compose up -d')
    await shop.deploy({}, { host: 'm2' })
    const files = { [shop.write('web', '/data/index')]: null, [shop.write('web', '/data/db')]: null }
    const output = /Removing volume shop_index\n.*volume shop_logs stays on m1/s
    await shop.run('stack rm --volumes shop', { revision: NO_SERVICES, files, output }, { host: 'm2' })
    await shop.run('volume ls -q', { output: /^shop_logs\n$/ })
    await shop.sim.clock.sleep(5000)
    await shop.run('volume ls --cluster', { output: /STATUS\nshop_logs .*\n$/ })
    await shop.run('deploy --data copy')
  },
)
