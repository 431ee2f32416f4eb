// npm run screenshots: deploys a project on a lab, switches off the database's host, and saves pictures of the dashboard for the docs.
// With a directory as its argument, it saves every view there instead.
import assert from 'node:assert/strict'
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { type LabHost, SHOAL } from '../../src/lab/index.js'
import { ComposeFolder } from '../integration/compose-kit.js'
import { call, clock, type Lab, lab, ok, running, swarm, until, webImage } from '../integration/support.js'
import { run } from '../support/run.js'
import { BrowserTab, NARROW, WIDE } from './browser-tab.js'
import { launchChromium } from './chromium.js'
import { spawnDashboard } from './dashboard-process.js'

const [, , allViewsDir] = process.argv
const DIR = allViewsDir ?? 'docs/images'
/** The charts get this many samples, which takes 15 s each. */
const SAMPLES = 10
const WAIT_SECONDS = 300
/** The time for the lost host's other tasks to start elsewhere. The failover takes a minute. */
const RESCHEDULE_MS = 20_000
/** The window for a project with what is below it. */
const TALL = { ...WIDE, height: 880 }
const POLL_MS = 3000
const NO_ACTION_NEEDED = 'No action needed yet'

const shell = (script: string): string[] => ['sh', '-c', script.replaceAll('$', '$$$$')]

/** A shop in outline: every service is busybox. The client's requests give the charts and logs their content. */
function composeFile(registry: string, webTag: string): string {
  const service = (name: string, deploy: object, fields: object = {}): object => ({
    image: `${registry}/shop/${name}:1.4`,
    command: ['httpd', '-f', '-vv', '-p', '80', '-h', '/var/www'],
    stop_grace_period: '1s',
    deploy,
    ...fields,
  })
  const requests = 'while :; do for i in $(seq $((RANDOM % 4))); do wget -qO- web/cgi-bin/who; done; sleep 2; done'
  const onManager = { constraints: ['node.role==manager'] }
  return JSON.stringify({
    services: {
      web: service(
        'web',
        { replicas: 5, labels: { 'shoal.domain': 'shop.test:80' } },
        { image: `${registry}/shop/web:${webTag}` },
      ),
      db: service('db', { placement: { constraints: ['node.labels.disk==ssd'] } }, { volumes: ['data:/var/www'] }),
      client: service('client', { placement: onManager }, { command: shell(requests) }),
    },
    volumes: { data: {} },
  })
}

async function shoal(host: LabHost, args: readonly string[]): Promise<string> {
  const { status, stdout, stderr } = await run(SHOAL, ['-H', `unix://${host.socket}`, ...args], {
    timeout: 120_000,
  })
  if (status !== 0) throw new Error(`shoal ${args.join(' ')}: ${stderr}`)
  return stdout.trim()
}

/** Waits until the database's volume would fail over automatically, and returns its home. */
function protectedHome(m1: LabHost): Promise<string> {
  return until('the volume is protected', WAIT_SECONDS, async () => {
    await clock.sleep(POLL_MS)
    const row = await shoal(m1, ['volume', 'ls', '--cluster', '--format', '{{.Home}} {{.Protection}}'])
    return /^(\w+) protected$/m.exec(row)?.[1]
  })
}

async function deploy(cluster: Lab, m1: LabHost, folder: ComposeFolder): Promise<void> {
  const { registry, dir } = cluster.plan
  const image = await webImage(cluster, m1)
  for (const name of ['web:1.4', 'web:1.5', 'db:1.4', 'client:1.4']) {
    await ok(m1, 'tag', image, `${registry}/shop/${name}`)
    await ok(m1, 'push', `${registry}/shop/${name}`)
  }
  await swarm(cluster)
  mkdirSync(join(dir, 'backups'))
  await shoal(m1, ['backup', 'target', 'add', 'main', join(dir, 'backups')])
  await shoal(m1, ['gateway', 'enable'])
  // The volume's home is to be a worker. m3 gets the label later, for the standby after the failover.
  for (const node of ['w1', 'w2']) await shoal(m1, ['node', 'update', '--label-add', 'disk=ssd', node])
  folder.write('compose.yaml', composeFile(registry, '1.4'))
  await folder.shoal('protect', '--backup', 'daily', '--size', '256M', '--standby')
  await folder.shoal('deploy', '--detach')
  await running(m1, 'shop_web', 5, WAIT_SECONDS)
  await running(m1, 'shop_db', 1, WAIT_SECONDS)
  await shoal(m1, ['node', 'update', '--label-add', 'disk=ssd', 'm3'])
  await protectedHome(m1)
  await shoal(m1, ['backup', 'run', '--stack', 'shop'])
  await shoal(m1, ['backup', 'verify', 'shop_data.group'])
}

async function capture(cluster: Lab, m1: LabHost, tab: BrowserTab, folder: ComposeFolder): Promise<void> {
  const { page } = tab
  const save = async (name: string): Promise<void> => {
    await page.mouse.move(0, 0)
    await page.getByText('Loading…').first().waitFor({ state: 'detached' })
    await page.screenshot({ path: join(DIR, `dashboard-${name}.png`), fullPage: allViewsDir !== undefined })
    console.log(join(DIR, `dashboard-${name}.png`))
  }
  const home = await protectedHome(m1)
  if (allViewsDir) {
    await tab.show('', '.project')
    await save('healthy')
    await tab.show(`nodes/${home}`, 'h1')
    await tab.button('Drain').click()
    await page.locator('.plan').waitFor()
    await save('drain')
  }
  await cluster.kill(cluster.host(home))
  await tab.show('', `.problems :text("${NO_ACTION_NEEDED}")`)
  await clock.sleep(RESCHEDULE_MS)
  await page.setViewportSize(TALL)
  await save('overview')
  const status = await run(SHOAL, ['-H', `unix://${m1.socket}`, 'status'])
  assert.ok(status.stdout.includes(NO_ACTION_NEEDED), 'shoal status and the dashboard give the same advice')
  await page.setViewportSize(NARROW)
  await save('phone')
  await page.setViewportSize(WIDE)

  await running(m1, 'shop_db', 1, WAIT_SECONDS)
  await until('the charts have enough samples', WAIT_SECONDS, async () => {
    const { ID } = await call<{ ID: string }>(m1.socket, 'GET', '/services/shop_web')
    return (
      (await call<{ Samples: unknown[] }>(m1.socket, 'GET', `/shoal/usage?service=${ID}`)).Samples.length >= SAMPLES
    )
  })
  await tab.show('timeline', '.timeline')
  await save('timeline')

  folder.write('compose.yaml', composeFile(cluster.plan.registry, '1.5'))
  await folder.shoal('deploy', '--detach')
  await page.setViewportSize(TALL)
  await tab.show('stacks/shop', '.deployment .detail')
  await save('project')
  await page.setViewportSize(WIDE)
  await page.emulateMedia({ colorScheme: 'dark' })
  await tab.show('services/shop_web', '.rollout')
  await save('service')

  await page.emulateMedia({ colorScheme: 'light' })
  if (allViewsDir) await saveOthers(tab, save)
}

async function saveOthers(tab: BrowserTab, save: (name: string) => Promise<void>): Promise<void> {
  await tab.show('services/shop_web/logs', '.line')
  await save('logs')
  const others = ['services', 'services/shop_web/explain', 'nodes', 'nodes/m1', 'domains', 'volumes']
  for (const path of [...others, 'domains/shop.test', 'backups', 'what-if', 'events', 'lab']) {
    await tab.show(path, 'h1')
    if (path.endsWith('explain')) {
      await tab.button('Compare nodes').first().click()
      await tab.page.locator('.explained table').waitFor()
    }
    await save(path.replaceAll('/', '-'))
  }
  await tab.page.setViewportSize(NARROW)
  for (const path of ['stacks/shop', 'timeline']) {
    await tab.show(path, 'h1')
    await save(`phone-${path.replaceAll('/', '-')}`)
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
  const folder = new ComposeFolder(m1, { DOCKER_CONFIG: '/nonexistent', COMPOSE_PROJECT_NAME: 'shop' })
  cleanups.push(async () => folder.remove())
  await deploy(cluster, m1, folder)
  const dashboard = await spawnDashboard(m1)
  cleanups.push(() => dashboard.stop())
  await capture(cluster, m1, await BrowserTab.open(browser, dashboard.link), folder)
} finally {
  for (const cleanup of cleanups.reverse()) await cleanup()
}
