// npm run screenshots: deploys a stack on a lab, and saves pictures of its dashboard for the README and the manual.
// With a directory as its argument, it saves every view there instead.
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { type LabHost, SHOAL } from '../../src/lab/index.js'
import { call, type Lab, lab, ok, running, swarm, until, webImage } from '../integration/support.js'
import { run } from '../support/run.js'
import { BrowserTab, NARROW } from './browser-tab.js'
import { launchChromium } from './chromium.js'
import { spawnDashboard } from './dashboard-process.js'

const [, , allViewsDir] = process.argv
const DIR = allViewsDir ?? 'docs/images'
/** The charts get this many samples, which takes 15 s each. */
const SAMPLES = 10
const WAIT_SECONDS = 300

const shell = (script: string): string[] => ['sh', '-c', script.replaceAll('$', '$$$$')]

/** A shop in outline: every service is busybox. The client's requests give the charts and logs their content. */
function stackFile(registry: string): object {
  const service = (name: string, deploy: object, fields: object = {}): object => ({
    image: `${registry}/shop/${name}:1.4`,
    command: ['httpd', '-f', '-vv', '-p', '80', '-h', '/var/www'],
    stop_grace_period: '1s',
    deploy,
    ...fields,
  })
  const requests = 'while :; do for i in $(seq $((RANDOM % 4))); do wget -qO- web/cgi-bin/who; done; sleep 2; done'
  const onManager = { constraints: ['node.role==manager'] }
  return {
    services: {
      web: service(
        'web',
        { replicas: 5, labels: { 'shoal.domain': 'shop.test' }, update_config: { delay: '5m' } },
        { ports: ['8080:80'] },
      ),
      api: service('api', { replicas: 4 }),
      cache: service('cache', { mode: 'global' }),
      db: service('db', { placement: onManager }, { volumes: ['data:/var/www'] }),
      client: service('client', { placement: onManager }, { command: shell(requests) }),
      mailer: service(
        'mailer',
        { restart_policy: { delay: '20s' } },
        { command: shell('echo "reading settings"; echo "fatal: SMTP_HOST is not set" >&2; exit 1') },
      ),
    },
    volumes: { data: { labels: { 'shoal.backup': '0 3 * * *' } } },
  }
}

async function shoal(host: LabHost, args: readonly string[], input?: string): Promise<void> {
  const { status, stderr } = await run(SHOAL, ['-H', `unix://${host.socket}`, ...args], { input, timeout: 120_000 })
  if (status !== 0) throw new Error(`shoal ${args.join(' ')}: ${stderr}`)
}

async function deploy(cluster: Lab, m1: LabHost): Promise<void> {
  const { registry, dir } = cluster.plan
  const image = await webImage(cluster, m1)
  for (const name of ['web:1.4', 'web:1.5', 'api:1.4', 'cache:1.4', 'db:1.4', 'client:1.4', 'mailer:1.4']) {
    await ok(m1, 'tag', image, `${registry}/shop/${name}`)
    await ok(m1, 'push', `${registry}/shop/${name}`)
  }
  await swarm(cluster)
  mkdirSync(join(dir, 'backups'))
  await shoal(m1, ['backup', 'target', 'add', 'main', join(dir, 'backups')])
  await shoal(m1, ['gateway', 'enable'])
  const file = JSON.stringify(stackFile(registry))
  await shoal(m1, ['stack', 'deploy', '--detach', '-c', '-', 'shop'], file)
  await running(m1, 'shop_web', 5, WAIT_SECONDS)
  await running(m1, 'shop_db', 1, WAIT_SECONDS)
  await shoal(m1, ['backup', 'run', 'shop_data'])
}

async function capture(cluster: Lab, m1: LabHost, tab: BrowserTab): Promise<void> {
  const { page } = tab
  const save = async (name: string): Promise<void> => {
    await page.mouse.move(0, 0)
    await page.screenshot({ path: join(DIR, `dashboard-${name}.png`) })
    console.log(join(DIR, `dashboard-${name}.png`))
  }
  await cluster.kill(cluster.host('w2'))
  await until('the charts have enough samples', WAIT_SECONDS, async () => {
    const { ID } = await call<{ ID: string }>(m1.socket, 'GET', '/services/shop_web')
    return (
      (await call<{ Samples: unknown[] }>(m1.socket, 'GET', `/shoal/usage?service=${ID}`)).Samples.length >= SAMPLES
    )
  })
  await page.locator('[data-problem-kind="node_down"]').waitFor()
  await tab.show('', '.problems :text("View log")')
  await save('overview')

  await shoal(m1, ['service', 'update', '--detach', '--image', `${cluster.plan.registry}/shop/web:1.5`, 'shop_web'])
  await page.emulateMedia({ colorScheme: 'dark' })
  await tab.show('services/shop_web', '.rollout :text("1 of 5")')
  await save('service')

  await page.emulateMedia({ colorScheme: 'light' })
  if (allViewsDir) await saveOthers(tab, save)
  await page.setViewportSize(NARROW)
  await tab.show('', '.columns')
  await save('phone')
}

async function saveOthers(tab: BrowserTab, save: (name: string) => Promise<void>): Promise<void> {
  await tab.show('services/shop_web/logs', '.line')
  await save('logs')
  const others = ['services', 'stacks/shop', 'services/shop_web/explain', 'nodes', 'nodes/m1', 'domains', 'volumes']
  for (const path of [...others, 'domains/shop.test', 'backups', 'timeline', 'events', 'lab']) {
    await tab.show(path, 'h1')
    if (path.endsWith('explain')) {
      await tab.button('Compare nodes').first().click()
      await tab.page.locator('.explained table').waitFor()
    }
    await save(path.replaceAll('/', '-'))
  }
}

mkdirSync(DIR, { recursive: true })
const cleanups: (() => Promise<void>)[] = []
try {
  const browser = await launchChromium()
  cleanups.push(() => browser.close())
  const cluster = await lab('example', '10.93.136', 3, 2)
  cleanups.push(() => cluster.down())
  const m1 = cluster.host('m1')
  await deploy(cluster, m1)
  const dashboard = await spawnDashboard(m1)
  cleanups.push(() => dashboard.stop())
  await capture(cluster, m1, await BrowserTab.open(browser, dashboard.link))
} finally {
  for (const cleanup of cleanups.reverse()) await cleanup()
}
