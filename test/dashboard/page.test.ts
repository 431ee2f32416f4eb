// The page in Chromium, fed by a scripted server. test/integration/dashboard-page.test.ts has it with a real cluster.

import { readdirSync, readFileSync, statSync } from 'node:fs'
import test, { type ExecutionContext } from 'ava'
import type { Browser, BrowserContextOptions, Page } from 'playwright-core'
import type { TimelineEntryJson } from '../../src/common/api/timeline.js'
import type { DomainJson } from '../../src/common/rules/domain-status.js'
import type { Action, UserView } from '../../src/dashboard/protocol.js'
import { until } from '../support/until.js'
import { BrowserTab, NARROW, WIDE } from './browser-tab.js'
import { launchChromium } from './chromium.js'
import {
  deployment,
  largeCluster,
  logLine,
  node,
  SERVING,
  service,
  shop,
  task,
  timelineEntry,
  upserts,
} from './fixtures.js'
import { MockServer, type Script } from './mock-server.js'

/** Each view, with something that only it shows. */
const VIEWS = {
  services: 'h1 :text-is("Services")',
  'stacks/shop': '[aria-label="Restore points of shop_data"]',
  'services/shop_web': 'main:has(.deploys) .plot canvas',
  'services/shop_web/logs': '.line .source',
  'services/search/explain': '.check',
  'tasks/task-shop_mailer.1': '.line',
  'tasks/task-shop_web.1/terminal': '.xterm-rows :text("#")',
  nodes: 'table[aria-label="Nodes"]',
  'nodes/w1': 'main:has(h1 :text-is("w1")) .plot canvas',
  domains: '[aria-label="Domains"]',
  'what-if': '[aria-label="If w1 fails"] :text("<b>data</b>")',
  volumes: '[aria-label="Volumes"]',
  backups: '[aria-label="Stored backups"]',
  timeline: '.entry :text("by ann")',
  events: '.timeline:not(:has(.entry))',
  audit: 'table[aria-label="Audit log"]',
  lab: '[aria-label="Hosts"]',
  'services/unknown': '.empty',
  '': '.columns',
}

let browser: Browser
test.before(async () => {
  browser = await launchChromium()
})
test.after.always(() => browser?.close())

interface Setup {
  readonly server: MockServer
  readonly tab: BrowserTab
  readonly page: Page
}

function pageTest(
  title: string,
  script: () => Script,
  body: (t: ExecutionContext, setup: Setup) => Promise<void>,
  options: BrowserContextOptions = {},
): void {
  test.serial(title, async (t) => {
    const server = await MockServer.start(script())
    t.teardown(() => server.stop())
    const tab = await BrowserTab.open(browser, server.link, options)
    t.teardown(() => tab.page.close())
    await tab.page.locator('.column').first().waitFor()
    await body(t, { server, tab, page: tab.page })
    tab.assertClean(t)
  })
}

const focused = (page: Page): Promise<string> =>
  page.evaluate('document.activeElement.getAttribute("aria-label") ?? document.activeElement.textContent')

test('the page is smaller than 1 MB', (t) => {
  const sizes = readdirSync('build/dashboard').map((name) => statSync(`build/dashboard/${name}`).size)
  t.true(sizes.length > 3 && sizes.reduce((a, b) => a + b) < 1e6)
})

pageTest(
  'the first view has the problems and the tasks, and a failed task is one click from its log',
  shop,
  async (t, { server, tab, page }) => {
    t.regex(await page.locator('[data-problem-kind="node_down"]').innerText(), /w2 is down.*shoal node rm w2/s)
    t.deepEqual(await page.locator('[data-node="w1"] .task bdi').allInnerTexts(), [
      'exporter',
      'shop_db.1',
      'shop_web.3',
    ])
    t.is(await page.locator('.unscheduled .task').getAttribute('data-state'), 'pending')
    t.false(page.url().includes('token'))
    t.deepEqual(
      tab.urls.filter((url) => /terminal|charts/.test(url)),
      [],
    )

    await page.locator('[data-state="failed"]').click()
    await page.getByText('connection refused').waitFor()
    await page.getByLabel('Filter lines').fill('get /')
    server.sendLog([logLine('POST /cart 201'), logLine('GET /new 200')])
    await page.getByText('GET /new').waitFor()
    t.deepEqual(await page.locator('.line .text').allInnerTexts(), ['GET /cart 200', 'GET /orders 200', 'GET /new 200'])
    t.deepEqual([...new Set(server.requests)], ['/session', '/engine/shoal/timeline'])
  },
)

for (const [reducedMotion, expected] of [
  ['no-preference', 1],
  ['reduce', 0],
] as const)
  pageTest(
    `a replaced task moves to its new node, with ${expected} animations if reduced motion is "${reducedMotion}"`,
    shop,
    async (t, { server, page }) => {
      await page.evaluate(`{
      const { animate } = Element.prototype
      globalThis.moves = 0
      Element.prototype.animate = function (frames, options) {
        if (frames.transform) moves++
        return animate.call(this, frames, options)
      }
    }`)
      const stopped = task('shop_db', 1, 'w1', { state: 'shutdown', desiredState: 'shutdown' })
      server.sendChange({ tasks: upserts(stopped, task('shop_db', 1, 'm2', { id: 'new' })) })
      await page.locator('[data-node="m2"] [data-task-id="new"]').waitFor()
      t.is(await page.locator('[data-task-id="task-shop_db.1"]').count(), 0)
      t.is(await page.evaluate('moves'), expected)
    },
    { reducedMotion },
  )

pageTest(
  'each action is sent as the protocol has it, and a destructive one only after it was confirmed',
  shop,
  async (t, { server, tab, page }) => {
    const sent = async (...expected: Action[]): Promise<void> => {
      await until('the action arrives', () => server.actions.length >= expected.length)
      t.deepEqual(server.actions.splice(0), expected)
    }
    const press = async (button: string, verb = button): Promise<void> => {
      await tab.button(button).click()
      await page.getByRole('dialog').waitFor()
      t.deepEqual(server.actions, [])
      await tab.confirm(verb)
    }
    server.script.onAction = () => ({ message: 'Done.', details: [] })
    await press('Switch off w1', 'Cancel')
    await press('Switch off w1', 'Switch off')
    await sent({ type: 'lab-power', host: 'w1', isOn: false })
    await tab.button('Switch on w2').click()
    await sent({ type: 'lab-power', host: 'w2', isOn: true })

    await tab.show('services/shop_web', '.rollout')
    t.regex(await page.locator('.rollout').innerText(), /3 of 6 tasks up to date/)
    await press('Restart')
    await sent({ type: 'restart', serviceId: 'shop_web' })
    await press('Roll back')
    await sent({ type: 'rollback', serviceId: 'shop_web' })
    await tab.button('Update image').click()
    await page.getByRole('textbox', { name: 'Image' }).fill('registry.example.com/web:3')
    await tab.confirm('Update')
    await sent({ type: 'update-image', serviceId: 'shop_web', image: 'registry.example.com/web:3' })

    await tab.show('nodes/w1', 'h1 :text-is("w1")')
    await press('Drain')
    await sent({ type: 'availability', nodeId: 'w1', availability: 'drain' })
    await tab.show('lab', VIEWS.lab)
    await tab.button('Cut link of m1').click()
    await page.getByLabel('Link to').selectOption('m3')
    await tab.confirm('Cut link')
    await sent({ type: 'lab-partition', from: 'm1', to: 'm3' })
    await tab.button('Heal all links').click()
    await sent({ type: 'lab-heal' })

    server.script.onAction = () => ({ message: 'One task would move.', details: ['shop_web.1: m2 to w1'] })
    await tab.show('', VIEWS[''])
    await tab.button('Rebalance').click()
    await page.getByRole('dialog').getByText('shop_web.1: m2 to w1').waitFor()
    await sent({ type: 'rebalance', isDryRun: true })
    await tab.confirm('Rebalance')
    await sent({ type: 'rebalance', isDryRun: false })
  },
  { viewport: { ...WIDE, height: 1200 } },
)

pageTest(
  'the keyboard is enough to open a task, to leave its terminal, and to scale after a refusal',
  shop,
  async (t, { server, tab, page }) => {
    await page.locator('[data-node="w1"] .task').first().focus()
    await page.keyboard.press('ArrowDown')
    t.is(await focused(page), 'shop_db.1 running')
    await page.keyboard.press('Enter')
    await page.getByRole('link', { name: 'Terminal' }).press('Enter')
    await page.locator('.xterm textarea:focus').waitFor({ state: 'attached' })
    await page.keyboard.type('uptime')
    await page.locator('.xterm-rows', { hasText: 'uptime' }).waitFor()
    await page.keyboard.press('Shift+Tab')
    t.is(await focused(page), 'Terminal')

    await tab.show('services/shop_db', '.plot')
    server.script.onAction = () => {
      throw new Error('too many replicas')
    }
    await tab.button('Scale').press('Enter')
    await page.getByRole('dialog').waitFor()
    await page.keyboard.type('70000\n')
    await page.getByRole('dialog').getByText('Too many replicas').waitFor()
    t.deepEqual(server.actions, [{ type: 'scale', serviceId: 'shop_db', replicas: 70000 }])
    await page.keyboard.press('Escape')
    await page.getByRole('dialog').waitFor({ state: 'detached' })
    t.is(await focused(page), 'Scale')
  },
)

pageTest(
  'a read-only session has no actions and no terminal',
  () => ({ ...shop(), isReadOnly: true }),
  async (t, { tab, page }) => {
    await page.getByText('Read-only').waitFor()
    for (const path of ['', 'services/shop_web', 'nodes', 'nodes/w1', 'lab'] as const) {
      await tab.show(path, VIEWS[path])
      t.is(await page.locator('main button.button, a[href$="/terminal"]').count(), 0, path)
    }
    await tab.show('tasks/task-shop_web.1/terminal', '.line')
    t.is(await page.locator('.xterm, a[href$="/terminal"]').count(), 0)
  },
)

function shopAs(user: UserView): Script {
  const script = shop()
  return { ...script, state: { ...script.state, user, lab: undefined } }
}

const CONTROLS = 'main button.button, a[href$="/terminal"], a[href="#/audit"]'

pageTest(
  'a viewer sees who it is, and no actions, terminal, audit log or usage of nodes',
  () => shopAs({ name: 'ann', role: 'viewer', stacks: ['shop', 'blog'] }),
  async (t, { server, tab, page }) => {
    t.is(await page.locator('.session .user').innerText(), 'ann viewer of shop, blog')
    await tab.show('nodes/w1', '[aria-label="Tasks"]')
    t.is(await page.locator(CONTROLS).count(), 0)
    await tab.show('audit', ':text("Only admins")')
    t.deepEqual([...new Set(server.requests)], ['/session', '/engine/shoal/timeline'])
    await tab.show('stacks/shop', '[aria-label="Volumes"]')
    t.is(await page.getByText('Restore points').count(), 0)
    for (const path of ['', 'services/shop_web', 'nodes'] as const) {
      await tab.show(path, VIEWS[path])
      t.is(await page.locator(CONTROLS).count(), 0, path)
    }
    await tab.show('tasks/task-shop_web.1/terminal', '.line')
    t.is(await page.locator('.xterm, a[href$="/terminal"]').count(), 0)
  },
)

pageTest(
  'a deployer has actions and terminals only in stacks, and loses them and its dialog with its role',
  () => shopAs({ name: 'ci', role: 'deployer', stacks: ['*'] }),
  async (t, { server, tab, page }) => {
    for (const path of ['', 'nodes'] as const) {
      await tab.show(path, VIEWS[path])
      t.is(await page.locator(CONTROLS).count(), 0, path)
    }
    await tab.show('services/exporter', '[aria-label="Tasks"]')
    t.is(await page.locator(CONTROLS).count(), 0)
    await tab.show('nodes/w1', VIEWS['nodes/w1'])
    const labels = await Promise.all((await page.locator(CONTROLS).all()).map((a) => a.getAttribute('aria-label')))
    t.deepEqual(labels, ['Terminal in shop_db.1', 'Terminal in shop_web.3'])
    await tab.show('services/shop_web', '[aria-label="Revisions"]')
    t.deepEqual(await page.locator('td[data-title="Author"] bdi').allInnerTexts(), ['ci'])
    await tab.button('Restart').click()
    await tab.confirm('Restart')
    t.deepEqual(server.actions, [{ type: 'restart', serviceId: 'shop_web' }])

    await tab.button('Scale').click()
    await page.getByRole('dialog').waitFor()
    server.sendChange({ ...server.script.state, reset: true, user: { name: 'ci', role: 'viewer', stacks: ['*'] } })
    await page.getByRole('dialog').waitFor({ state: 'detached' })
    await page.getByText('viewer of all stacks').waitFor()
    t.is(await tab.button('Scale').count(), 0)
  },
)

pageTest(
  'a refused user sees the reason and nothing of the cluster, until it has access again',
  () => shopAs({ name: 'ann', role: 'viewer', stacks: ['shop'] }),
  async (t, { server, tab, page }) => {
    const error = 'user ann is disabled: an admin can run `shoal user update ann --enable`'
    server.sendChange({ reset: true, engine: { isConnected: false, error, isRefused: true } })
    await page.getByText('User ann is disabled: an admin can run shoal user update ann --enable').waitFor()
    t.notRegex(await page.locator('body').innerText(), /shop|last known/)
    t.deepEqual(await tab.accessibilityViolations(), [])
    server.sendChange({ ...server.script.state, engine: { isConnected: true, error: '' } })
    await page.locator('.column').first().waitFor()
  },
)

pageTest(
  'an admin filters the audit log by user and stack, and its texts stay text',
  () => shopAs({ name: 'root', role: 'admin', stacks: [] }),
  async (t, { server, tab, page }) => {
    const objects = (): Promise<string[]> => page.locator('td[data-title="Object"]').allInnerTexts()
    const filter = (name: string, value: string) => page.getByRole('combobox', { name }).selectOption(value)
    await page.getByRole('link', { name: 'Audit' }).click()
    await page.locator(VIEWS.audit).waitFor()
    t.is((await objects())[0], 'm2')
    await filter('User', 'ci')
    t.deepEqual(await objects(), ['blog_key', 'shop_debug', 'shop_web'])
    await filter('Stack', 'shop')
    t.deepEqual(await objects(), ['shop_debug', 'shop_web'])

    const [first] = server.script.engine!['/shoal/audit'] as object[]
    const text = '<b id="injected">x</b>\u202e'
    server.script.engine!['/shoal/audit'] = [{ ...first, User: text, Object: text, Stack: text }]
    await tab.button('Refresh').click()
    await page.getByText('No entry matches').waitFor()
    await filter('User', '')
    await filter('Stack', '')
    t.deepEqual(await objects(), ['<b id="injected">x</b>\\u202e'])
    t.is(await page.locator('#injected').count(), 0)
  },
)

pageTest('HTML, escapes and right-to-left marks stay text', shop, async (t, { server, tab, page }) => {
  const text = '<b id="injected">x</b>\x1b[2J\u202egnp.exe'
  const shown = '<b id="injected">x</b>\\x1b[2J\\u202egnp.exe'
  const subject = { type: 'service', name: text }
  server.script.log = [logLine(text)]
  server.script.engine!['/shoal/services/odd/explain'] = { Remarks: [text], Tasks: [] }
  server.sendChange({
    nodes: upserts(node('odd', { hostname: text, labels: { [text]: text } })),
    services: upserts(service('odd', { name: text, stack: text, image: text, labels: { [text]: text } })),
    tasks: upserts(task('odd', 1, 'odd', { error: text })),
    problems: [{ id: 'odd', kind: 'odd', subject, cause: text, remedy: text, sinceMs: 1, taskId: '' }],
    events: [{ sequence: 9, timeMs: Date.now(), severity: 'info', subject, text, taskId: '' }],
  })
  await page.setViewportSize(NARROW)
  for (const [path, part] of Object.entries({
    '': '.remedy',
    services: 'h2',
    'services/odd': '.facts',
    'services/odd/logs': '.line .text',
    'services/odd/explain': '.notice',
    'nodes/odd': '.facts',
    events: '.timeline',
  })) {
    await tab.show(path, `${part}:has-text("gnp.exe")`)
    t.true((await page.locator(part, { hasText: 'gnp.exe' }).first().innerText()).includes(shown), path)
    t.is(await page.locator('#injected').count(), 0, path)
    t.notRegex(await page.content(), /\u202e/, path)
    t.true(await page.evaluate('document.documentElement.scrollWidth <= innerWidth'), path)
  }
  const Log = [{ Time: '', Stream: 'stdout' as const, Text: text }]
  server.script.engine!['/shoal/timeline'] = { Entries: [timelineEntry({ Message: text, Log })], Truncated: false }
  await tab.show('timeline', '.entry')
  await page.getByText('Last log lines').click()
  t.is(await page.locator('.entry pre').innerText(), shown)
  t.true((await page.locator('.entry > p').innerText()).includes(shown))
  t.is(await page.locator('#injected').count(), 0)
})

pageTest(
  'when the engine or the server goes away, the page says so, keeps the last state and recovers',
  shop,
  async (t, { server, tab, page }) => {
    const outage = page.locator('.outage')
    server.sendChange({ engine: { isConnected: false, error: 'connection refused' } })
    t.regex(await outage.innerText(), /The engine does not answer.*Connection refused/s)
    t.is(await page.locator('.column').count(), 5)
    const { engine } = server.script
    server.script.engine = {}
    await tab.show('volumes', ':text("The swarm has no leader")')
    server.script.engine = engine
    server.sendChange({ engine: { isConnected: true, error: '' } })
    await page.getByText('shop_data').waitFor()
    t.is(await outage.count(), 0)
    // An election ends no connection.
    server.script.engine = {}
    await tab.show('what-if', ':text("The swarm has no leader")')
    server.script.engine = engine
    await page.locator(VIEWS['what-if']).waitFor()
    t.is(await page.getByText('The swarm has no leader').count(), 0)

    await tab.show('services/shop_web/logs', '.line')
    server.setDown(true)
    t.regex(await outage.innerText(), /The dashboard server does not answer/)
    t.is(await page.locator('.line').count(), 3)
    server.script.log = [logLine('written during the outage')]
    server.script.state = { nodes: upserts(node('m9')), services: upserts(service('shop_web')) }
    server.setDown(false)
    await page.getByText('written during the outage').waitFor()
    await tab.show('', ':text("No problems")')
    t.deepEqual(await page.locator('.column h3').allInnerTexts(), ['m9'])
  },
)

pageTest(
  'without a quorum every view is marked as stale, and nothing is green',
  shop,
  async (t, { server, tab, page }) => {
    const subject = { type: 'swarm', name: '' }
    server.sendChange({
      problems: [{ id: 'q', kind: 'quorum_lost', subject, cause: '', remedy: '', sinceMs: 1, taskId: '' }],
    })
    await page.locator('.sidebar').getByText('No quorum').waitFor()
    for (const path of ['services', 'services/shop_web', 'nodes', 'domains', 'volumes', 'backups', ''] as const) {
      await tab.show(path, VIEWS[path])
      t.regex(await page.locator('.outage').innerText(), /no quorum.*last known state/s, path)
      t.is(await page.locator('.badge.ok').count(), 0, path)
    }
    t.false((await page.locator('.columns').innerText()).includes('Leader'))
    server.sendChange({ problems: [] })
    await page.locator('.sidebar').getByText('Live').waitFor()
    t.is(await page.locator('.outage').count(), 0)
  },
)

pageTest('a crash loop is not green while a task runs', shop, async (t, { server, tab, page }) => {
  server.sendChange({ tasks: upserts(task('shop_mailer', 1, 'm1', { id: 'again' })) })
  t.is(await page.locator('[data-task-id="again"]').getAttribute('class'), 'task error')
  await tab.show('services', VIEWS.services)
  t.is(await page.locator('tr', { hasText: 'shop_mailer' }).locator('.badge.error').innerText(), 'Crash loop')
})

pageTest('Roll back and Drain show what would change or stop', shop, async (t, { server, tab, page }) => {
  const dialog = page.getByRole('dialog')
  await tab.show('services/shop_db', '.plot')
  await tab.button('Roll back').click()
  t.regex(await dialog.innerText(), /− \S+shop_db:2\s+\+ \S+shop_db:1\s+This replaces 1 running task/)
  t.deepEqual(await tab.accessibilityViolations(), [])
  // A bad image, and then a change of scale.
  const changes = [{ field: 'Mode', removed: ['replicas=2'], added: ['replicas=1'] }]
  server.sendChange({
    services: upserts(service('shop_db', { rollback: { changes, image: 'typo', replicas: 1, replacesTasks: false } })),
    tasks: upserts(
      task('shop_db', 1, 'w1', { isUpToDate: false }),
      task('shop_db', 2, 'm1', { image: 'typo', state: 'rejected', error: 'no such image' }),
    ),
  })
  await dialog.getByText('have failed: no such image').waitFor()
  t.regex(await dialog.innerText(), /The image stays typo\.\s+This replaces 1 running task/)
  const restart = { changes: [{ field: 'ForceUpdate', removed: [], added: [] }], image: 'db', replicas: 1 }
  server.sendChange({
    services: upserts(service('shop_db', { isOfProject: true, rollback: { ...restart, replacesTasks: true } })),
  })
  await dialog.getByText('The last update was a restart').waitFor()
  t.regex(await dialog.innerText(), /The next shoal deploy undoes this/)
  await tab.confirm('Cancel')

  await tab.show('nodes/w1', 'h1 :text-is("w1")')
  await tab.button('Drain').click()
  t.regex(
    await dialog.getByRole('list').innerText(),
    /^shop_db\s+1 task\s+Restarts\s+It moves to the standby on m1.*shop_web\s+1 task\s+Keeps serving/s,
  )
  await dialog.getByText('The automatic failover of shop_data ends').waitFor()
  t.deepEqual(await tab.accessibilityViolations(), [])
})

pageTest(
  'a project has a card, and its page follows a deploy, also on a phone',
  shop,
  async (t, { server, tab, page }) => {
    const engine = server.script.engine!
    const fact = (title: string) => page.locator(`.stack-summary [data-title="${title}"] dd`)
    const Newer = { FirstSeen: new Date(Date.now() - 2.5 * 3_600_000).toISOString() }
    engine['/shoal/status'] = {
      ProblemIDs: ['dump'],
      ImageUpdates: [{ Service: 'shop_web', Newer }],
      ServingRevisions: SERVING,
    }
    const dump = {
      id: 'dump',
      kind: 'backup_failed',
      subject: { type: 'volume', name: 'shop_data' },
      sinceMs: 1,
      taskId: '',
    }
    const texts = {
      cause: `has failed at ${Newer.FirstSeen}`,
      remedy: 'fix the cause',
      otherSteps: 'or run `shoal backup run`',
    }
    server.sendChange({
      services: upserts(...['shop_db', 'shop-rehearsal-0a1b_db'].map((name) => service(name, { isOfProject: true }))),
      problems: [{ ...dump, ...texts }, ...server.script.state.problems!.slice(0, 1)],
    })
    await page.locator('.project h3 :text("1 problem")').waitFor()
    await page.getByText('Loading…').first().waitFor({ state: 'detached' })
    t.deepEqual(await page.locator('main h2').allInnerTexts(), ['Projects', 'Problems', 'Nodes'])
    t.deepEqual(await page.locator('.project h3 .name').allInnerTexts(), ['shop'])
    for (const [title, expected] of Object.entries({
      Domains: /^shop.example.com\s+Ready$/,
      Revision: /^3\s+2f3a9c1e77b2\s+2 days ago\s+web\s+\S+shop_web:2\s+Newer image\s+first seen 2 hours ago\s+db\s/,
      'Last deploy': /^Succeeded\s+2 days ago, by ci\s+The revision has passed on a copy/,
      'Last backup': /^5 hours ago\s+Not verified yet. An earlier backup was verified 2 days ago$/,
      'If a host fails': /^w1\s+Needs an operator\s+Data stays on the failed host$/,
    }))
      t.regex(await fact(title).innerText(), expected)
    t.deepEqual(await tab.accessibilityViolations(), [])

    await page.locator('.project h3 .name').click()
    await page.locator(VIEWS['stacks/shop']).waitFor()
    t.regex(
      await page.locator('.problems').innerText(),
      /^Volume shop_data has failed 2 hours ago\s+Recommended: Fix the cause\s+Other steps\s+Warning/,
    )
    await page.getByText('Other steps').click()
    t.true(await page.getByText('shoal backup run').isVisible())
    t.regex(await page.locator(VIEWS['stacks/shop']).innerText(), /20 minutes ago.*Periodic.*Before deploy/s)
    const report = (fields: Parameters<typeof deployment>[0]): void => {
      const next = deployment({ ID: 'd2', Verdict: '', ...fields })
      Object.assign(engine, { '/shoal/stacks/shop/deployments': [next], '/shoal/stacks/shop/deployments/d2': next })
      server.sendChange({ stale: ['stacks'] })
    }
    report({ State: 'running', Phases: [{ Name: 'rehearse', State: 'running', Message: ['starting the copy'] }] })
    t.regex(await page.locator('.deployment').innerText(), /^Running\s+Rehearse on a copy\s+starting the copy$/)
    await page.locator('.page-title :text("Deploying")').waitFor()
    const Steps = [{ Name: 'shop_web', Action: 'update', State: 'failed', Message: [] }] as const
    report({ State: 'rolled_back', Error: ['shop_web has failed', 'no such table'], Steps })
    t.is(await page.locator('.deployment pre').innerText(), 'shop_web has failed\nno such table')
    t.regex(await fact('Last deploy').innerText(), /^Failed, rolled back.*shop_web has failed$/is)
    t.deepEqual(await tab.accessibilityViolations(), [])

    await tab.show('timeline', '.entry')
    t.true((await page.locator('.entry').boundingBox())!.width > 0.75 * NARROW.width)
    await tab.show('lab', VIEWS.lab)
    const current = (await page.locator('.sidebar [aria-current]').boundingBox())!
    t.true(current.x >= 0 && current.x + current.width <= NARROW.width)
  },
  { viewport: NARROW },
)

pageTest(
  'dialogs, filters and logs stay true through changes, Back and a reload',
  shop,
  async (t, { server, tab, page }) => {
    const dialog = page.getByRole('dialog')
    const problem = {
      id: 'a',
      kind: 'tasks_missing',
      subject: { type: 'service', name: 'search' },
      sinceMs: 1,
      taskId: '',
    }
    server.sendChange({
      services: upserts(service('billing', { mode: 'replicated-job', replicas: null, isScheduled: true })),
      tasks: upserts(task('search', 1, 'm1', { state: 'rejected', error: 'no such image' })),
      problems: [{ ...problem, cause: 'has no task', remedy: '' }],
    })
    await page.getByRole('link', { name: 'View task' }).click()
    await page.locator('.notice', { hasText: 'No such image' }).waitFor()

    await tab.show('services/billing', '.facts')
    t.is(await tab.button('Restart').count(), 0)
    await tab.button('Run now').click()
    t.regex(await dialog.innerText(), /runs at once, in addition to its schedule/)
    await tab.confirm('Cancel')

    await tab.show('timeline', '.entry')
    await page.getByLabel('Search the timeline').fill('mailer')
    await page.locator('.entry .name').click()
    await tab.button('Scale').click()
    server.sendChange({ services: upserts(service('shop_mailer', { replicas: 4 })) })
    await dialog.getByText('has 4 replicas now').waitFor()
    t.is(await page.getByLabel('Replicas').inputValue(), '4')
    await page.goBack()
    await dialog.waitFor({ state: 'detached' })
    t.is(await page.getByLabel('Search the timeline').inputValue(), 'mailer')

    await tab.show('nodes/w2', 'main:has(h1 :text-is("w2")) .plot canvas')
    t.deepEqual([...new Set(await page.locator('.legend strong').allInnerTexts())], ['–'])

    await tab.show('tasks/task-shop_mailer.1', '.line')
    server.script.state = { ...server.script.state, tasks: upserts() }
    server.script.log = [logLine('of another task'), { ...logLine('its last line'), taskId: 'task-shop_mailer.1' }]
    await page.reload()
    await page.getByText('its last line').waitFor()
    t.deepEqual(await page.locator('.line .text').allInnerTexts(), ['its last line'])
    t.regex(tab.urls.findLast((url) => url.includes('/api/logs'))!, /service=shop_mailer$/)
  },
)

pageTest(
  'a volume shows its copies and its last failover, a group is one row, and no name breaks within a word',
  shop,
  async (t, { tab, page }) => {
    await tab.show('volumes', '[aria-label="Volumes"]')
    const table = await page.locator('[aria-label="Volumes"]').innerText()
    t.regex(table, /w1\s+Retired copy on w2\s+m1\s+Ready\s+7s behind, automatic failover is armed\s+lossless/)
    t.regex(table, /Failed over from w2 .*: up to 23s of writes were lost/)
    const row = page.locator('tbody tr', { hasText: 'tracker_data.group' })
    const text = await row.innerText()
    t.regex(text, /tracker_attachments\s+tracker_database\s+Manual.*further behind.*92%\s+37 GiB of 40 GiB/s)
    t.regex(
      text,
      /2m28s behind, no automatic failover\s+not lossless: writes do not wait for it\s+tracker_postgres\s+tracker_web/,
    )
    for (const name of await page.locator('[aria-label="Volumes"] :is(.name, .volume-name)').all())
      t.true((await name.boundingBox())!.height < 30, await name.innerText())
  },
)

pageTest('a service shows its volumes, networks, secrets and revisions', shop, async (t, { tab, page }) => {
  await tab.show('services/shop_web', '.facts :text("shop_front")')
  t.regex(await page.locator('.facts').innerText(), /shop_uploads:\/srv\/uploads.*shop_front.*session_key/s)
  const revisions = await page.locator('[aria-label="Revisions"]').innerText()
  t.regex(revisions, /− \S+shop_web:1\s+\+ \S+shop_web:2\s+Env\s+MODE has another value\s+\+ DEBUG/)
  t.false(revisions.includes('shop_db'))
})

pageTest(
  'a log has colours, can be unwrapped, and is downloaded as plain text',
  shop,
  async (t, { server, tab, page }) => {
    const long = 'x'.repeat(5000)
    server.script.log = [logLine('\x1b[31mERROR\x1b[0m disk full'), logLine(long)]
    await tab.show('services/shop_web/logs', '.line')
    t.is(
      await page.evaluate('getComputedStyle(document.querySelector(".line .text span")).color'),
      'rgb(255, 123, 114)',
    )
    const scrollsSideways = 'document.querySelector(".log").scrollWidth > innerWidth'
    t.false(await page.evaluate(scrollsSideways))
    await tab.button('No wrap').click()
    t.true(await page.evaluate(scrollsSideways))
    const [download] = await Promise.all([page.waitForEvent('download'), tab.button('Download').click()])
    t.is(download.suggestedFilename(), 'shop_web.log')
    const text = readFileSync(await download.path(), 'utf8').replace(/^\S+Z /gm, '')
    t.is(text, `shop_web.1 ERROR disk full\nshop_web.1 ${long}\n`)
  },
)

pageTest('an incident is one entry, which begins with what is down', shop, async (t, { server, page }) => {
  const common = { remedy: '', sinceMs: 1, taskId: '', incidentKey: 'a' }
  server.sendChange({
    problems: [
      { ...common, id: 'a', kind: 'node_down', subject: { type: 'node', name: 'w2' }, cause: 'is down' },
      {
        ...common,
        id: 'b',
        kind: 'tasks_missing',
        subject: { type: 'service', name: 'search' },
        cause: 'has no task',
        severity: 'critical',
      },
    ],
  })
  await page.getByText('1 related problem').click()
  t.regex(await page.locator('.problems li').innerText(), /^Service search is down.*w2 is down.*has no task.*Critical/s)
})

pageTest('missing tasks become a problem only after 5 s, and a failure at once', shop, async (t, { server, page }) => {
  const sinceMs = Date.now() + 3_600_000
  await page.clock.install()
  await page.clock.pauseAt(sinceMs)
  const missing = { kind: 'tasks_missing', subject: { type: 'service', name: 'search' }, remedy: '', sinceMs }
  const problems = [
    { ...missing, id: 'a', cause: 'is starting', taskId: '' },
    { ...missing, id: 'b', cause: 'has failed', taskId: 'task-search.1' },
  ]
  server.sendChange({ problems })
  await page.getByText('has failed').waitFor()
  t.is(await page.getByText('is starting').count(), 0)
  await page.clock.runFor(10_000)
  await page.getByText('is starting').waitFor()
})

test.serial('without a valid token the page says what to open, and then takes the right link', async (t) => {
  const server = await MockServer.start(shop())
  t.teardown(() => server.stop())
  const tab = await BrowserTab.open(browser, server.origin)
  t.teardown(() => tab.page.close())
  await tab.page.getByText('This link has no token').waitFor()
  t.deepEqual(await tab.accessibilityViolations(), [])
  await tab.page.evaluate('location.hash = "token=wrong"')
  await tab.page.getByText('This token is not valid').waitFor()
  await tab.page.evaluate(`location.href = "${server.link}"`)
  await tab.page.locator('.columns').waitFor()
  await tab.page.reload()
  await tab.page.locator('.columns').waitFor()
  // An old link does not replace the valid token.
  await Promise.all([tab.page.waitForEvent('load'), tab.page.evaluate('location.hash = "token=old"')])
  await tab.page.locator('.columns').waitFor()
  await tab.page.reload()
  await tab.page.locator('.columns').waitFor()
  tab.assertClean(t)
})

pageTest(
  'with 100 nodes all 1,000 tasks are shown without names, and the filter brings the names back',
  largeCluster,
  async (t, { server, page }) => {
    t.is(await page.locator('.compact [data-state="running"]').count(), 1000)
    server.sendChange({ tasks: upserts(task('app7', 3, 'w42', { state: 'failed', desiredState: 'shutdown' })) })
    await page.locator('[data-node="w42"] [data-state="failed"]').waitFor()
    await page.getByLabel('Filter tasks and nodes').fill('failed')
    t.regex(await page.locator('.names .task').innerText(), /app7\.3\s+failed/)
  },
)

pageTest(
  'axe-core finds nothing in any view or dialog, light or dark, wide or narrow',
  shop,
  async (t, { server, tab, page }) => {
    const check = async (name: string): Promise<void> => {
      for (const colorScheme of ['light', 'dark'] as const) {
        await page.emulateMedia({ colorScheme })
        await page.locator(`html[data-theme="${colorScheme}"]`).waitFor()
        for (const viewport of [NARROW, WIDE]) {
          await page.setViewportSize(viewport)
          t.deepEqual(await tab.accessibilityViolations(), [], `${name}, ${colorScheme}, ${viewport.width} px`)
        }
      }
    }
    for (const [path, selector] of Object.entries(VIEWS)) {
      await tab.show(path, selector)
      await check(path || 'overview')
    }
    await tab.button('Compact').click()
    server.sendChange({ engine: { isConnected: false, error: 'connection refused' } })
    await page.locator('.outage').waitFor()
    await check('compact overview without the engine')
    await tab.button('Switch off w1').click()
    await page.getByRole('dialog').waitFor()
    await check('dialog')
  },
)

pageTest(
  'a failover asks for no action, and links to the log lines around its start',
  shop,
  async (t, { server, tab, page }) => {
    const sinceMs = Date.parse('2027-01-01T03:00:00Z')
    const problems = (
      [
        ['node_down', 'node', 'w1', 'is down: heartbeat failure', 'if it is gone for good: shoal node rm w1'],
        ['tasks_missing', 'service', 'shop_db', '0 of 1 tasks run', 'see shoal service explain shop_db'],
        ['volume_unavailable', 'volume', 'data', 'is on w1, which is down; it fails over to m2', 'wait for that'],
      ] as const
    ).map(([kind, type, name, cause, remedy]) => ({
      ...{ id: kind, kind, subject: { type, name }, cause, remedy, sinceMs, taskId: '' },
      ...{ severity: 'critical' as const, incidentKey: 'node_down', isRecovering: true },
    }))
    server.sendChange({ problems, nodes: { upserts: [node('w1', { state: 'down' })], removed: [] } })
    await page.getByText('No action needed yet').waitFor()
    t.regex(
      await page.locator('.problems').innerText(),
      /shop_db is down because node w1.*No action needed.*fails over/s,
    )
    t.notRegex(await page.locator('.problems').innerText(), /node rm/)
    t.deepEqual(await page.locator('[data-node="w1"] .task.error span').allTextContents(), Array(3).fill('node down'))

    const queries: Record<string, string>[] = []
    const texts = ['\x1b[32mready\x1b[0m', '<b>bold</b> \x1b[2J\0\u202e', 'x'.repeat(30_000)]
    const lines = texts.map((text, i) => ({
      ...logLine(text),
      timeMs: sinceMs + 1000 * (i - 1),
      source: 'shop_db.1@w1',
    }))
    server.script.onLogSearch = (query) => {
      queries.push(Object.fromEntries(query))
      return query.get('grep')
        ? { lines: [], isTruncated: false, warnings: [], errors: ['invalid pattern'] }
        : { lines, isTruncated: false, warnings: ['node <i>w2</i> was not searched'], errors: [] }
    }
    await page.getByRole('link', { name: 'Logs around start' }).click()
    t.is(await page.locator('.incident-start + .line .text').innerText(), '<b>bold</b> \\x1b[2J\\x00\\u202e')
    t.is((await page.locator('.line .text').last().innerText()).length, 4001)
    await page.getByText('Node <i>w2</i> was not searched').waitFor()
    t.deepEqual(await tab.accessibilityViolations(), [])
    await page.getByLabel('Pattern').fill('a/b&(%')
    await page.keyboard.press('Enter')
    await page.getByText('Invalid pattern').waitFor()
    const linked = {
      source: 'service/shop_db',
      since: '2027-01-01T02:55:00Z',
      until: '2027-01-01T03:05:00Z',
      around: '2027-01-01T03:00:00Z',
    }
    t.deepEqual(queries, [linked, { ...linked, grep: 'a/b&(%' }])
  },
)

/** The shop as a project that works. */
function healthyProject(isReadOnly: boolean): Script {
  const state = {
    nodes: upserts(node('m1'), node('w1')),
    services: upserts(...['shop_web', 'shop_db'].map((name) => service(name, { isOfProject: true }))),
    tasks: upserts(task('shop_web', 1, 'm1'), task('shop_db', 1, 'w1')),
  }
  return { ...shop(), state, isReadOnly }
}

const summaryFact = (page: Page, title: string) => page.locator(`.stack-summary [data-title="${title}"] dd`)

for (const [mode, isReadOnly] of [
  ['with actions', false],
  ['read-only', true],
] as const) {
  pageTest(
    `${mode}: a domain, a node, a task and a backup are green only while that is true`,
    () => healthyProject(isReadOnly),
    async (t, { server, tab, page }) => {
      const engine = server.script.engine!
      const domainIs = (tone: string, label: string): Promise<void> =>
        summaryFact(page, 'Domains').locator(`.badge.${tone}`, { hasText: label }).waitFor()
      await domainIs('ok', 'Ready')
      server.sendChange({ nodes: upserts(node('m1', { isUnresponsive: true })) })
      await domainIs('warning', 'Node not responding')
      t.is(await page.locator('[data-node="m1"] .ok, .project h3 .ok, .notice.ok').count(), 0)
      server.sendChange({ nodes: upserts(node('m1'), node('w1', { state: 'down' })) })
      await domainIs('warning', 'Degraded')
      const [domain] = engine['/shoal/domains'] as DomainJson[]
      engine['/shoal/domains'] = [{ ...domain, Routes: [{ ...domain!.Routes[0], FailingOn: ['m1'] }] }]
      const subject = { type: 'domain', name: domain!.Name }
      const failing = { id: 'f', kind: 'domain_failing', subject, cause: '', remedy: '', sinceMs: 1, taskId: '' }
      server.sendChange({ problems: [{ ...failing, isRecovering: true }], stale: ['domains'] })
      await domainIs('error', 'Failing')
      server.sendChange({ tasks: upserts(task('shop_db', 1, 'm1', { id: 'new' })) })
      await domainIs('progress', 'Recovering')

      const nodeIs = (label: string): Promise<void> =>
        page.locator(`[data-node="w1"] .badge:text-is("${label}")`).waitFor()
      const draining = upserts(node('w1', { availability: 'drain' }))
      server.sendChange({ nodes: draining, tasks: upserts(task('shop_db', 1, 'w1', { error: 'it needs 1 replica' })) })
      await nodeIs('Drain blocked')
      server.sendChange({ tasks: upserts(task('shop_db', 1, 'w1', { desiredState: 'shutdown' })) })
      await nodeIs('Draining')
      server.sendChange({ tasks: upserts(task('shop_db', 1, 'w1', { desiredState: 'shutdown', state: 'shutdown' })) })
      await nodeIs('Drained')
      server.sendChange({ tasks: upserts(task('shop_web', 1, 'm1', { error: 'not ready: its container is paused' })) })
      await page.locator('.task.warning', { hasText: 'not ready' }).waitFor()

      const now = new Date().toISOString()
      const Runs = [{ Kind: 'backup', StartedAt: now, Result: 'complete', Error: 'the dump has failed' }]
      engine['/shoal/backups/runs'] = [{ Volume: 'shop_data', Runs, Verification: { LastVerified: now, Runs: [] } }]
      server.sendChange({ stale: ['backups'] })
      await summaryFact(page, 'Last backup').locator('.badge.error', { hasText: 'Backup incomplete' }).waitFor()
      t.regex(await summaryFact(page, 'Last backup').innerText(), /\nVerified just now$/)
      await tab.show('backups', '.badge.error:text-is("Backup incomplete")')

      await tab.show('', '.project')
      await summaryFact(page, 'If a host fails').locator('.badge').waitFor()
      server.script.engine = { '/shoal/stacks/shop/deployments': [deployment()] }
      server.sendChange({ engine: { isConnected: false, error: 'connection refused' }, stale: ['domains'] })
      await summaryFact(page, 'Domains').getByText('Unknown', { exact: true }).waitFor()
      t.is(await summaryFact(page, 'If a host fails').innerText(), 'Unknown')
      t.regex(await summaryFact(page, 'Last deploy').innerText(), /^Succeeded/)
      t.is(await page.locator('main .badge.ok').count(), 0)
    },
  )

  pageTest(
    `${mode}: a project's page explains a failed rehearsal and a cancel, and the overview keeps a failed first deploy`,
    () => healthyProject(isReadOnly),
    async (t, { server, tab, page }) => {
      const engine = server.script.engine!
      const report = (fields: Parameters<typeof deployment>[0]): void => {
        const next = deployment({ Verdict: '', ...fields })
        Object.assign(engine, { '/shoal/stacks/shop/deployments': [next], '/shoal/stacks/shop/deployments/d1': next })
        server.sendChange({ stale: ['stacks'] })
      }
      const TaskID = 'k3v0w9f2xq7m1c5h8r4t6y0ab'
      const failure = (Name: string, Text: string, id: string): TimelineEntryJson =>
        timelineEntry({
          Subject: { Type: 'service', Name },
          TaskID: id,
          Log: [{ Time: new Date().toISOString(), Stream: 'stderr', Text }],
        })
      const Entries = [
        failure('shop-rehearsal-0a1b_web', 'no such column', TaskID),
        failure('shop_db', 'unrelated', 'x'),
      ]
      engine['/shoal/timeline'] = { Entries, Truncated: false }
      const Steps = [{ Name: 'shop_web', Action: 'update', State: 'pending', Message: [] }] as const
      const Phases = [{ Name: 'rehearse', State: 'failed', Message: [] }] as const
      report({ State: 'failed', Error: [`service shop_web: early termination of task ${TaskID}`], Phases, Steps })
      await tab.show('stacks/shop', '.deployment figure')
      t.deepEqual(await page.locator('.deployment figure pre').allInnerTexts(), ['no such column'])
      t.deepEqual(await page.locator('.deployment .badge').allInnerTexts(), ['Failed', 'Not run'])
      await page.getByRole('link', { name: TaskID, exact: true }).click()
      await page.locator('main:has(.page-title :text("Removed")) pre', { hasText: 'no such column' }).waitFor()

      const ServingRevisions = [3, 2].map((Revision) => ({ Revision, Services: ['shop_web'] }))
      engine['/shoal/status'] = { ProblemIDs: [], ImageUpdates: [], ServingRevisions }
      report({ State: 'cancelled', Error: ['a request (user ann)'], Steps: [{ ...Steps[0], State: 'applied' }] })
      await tab.show('stacks/shop', '.deployment :text("Interrupted")')
      t.regex(await summaryFact(page, 'Last deploy').innerText(), /It was cancelled by a request \(user ann\)$/)
      t.regex(await summaryFact(page, 'Revision').innerText(), /^3\s.*in web.*\n2\s.*in web.*No ready task: db/s)

      const ended = timelineEntry({
        Kind: 'deploy',
        Subject: { Type: 'stack', Name: 'shop' },
        Message: 'deploy failed',
      })
      engine['/shoal/timeline'] = { Entries: [ended], Truncated: false }
      server.sendChange({ services: { upserts: [], removed: ['shop_web', 'shop_db'] } })
      await tab.show('', '.project h3 :text("Not deployed")')
      t.is(await page.getByText('No problems').count(), 0)
      const removed = timelineEntry({ Kind: 'deploy', Severity: 'info', LastTime: new Date().toISOString() })
      engine['/shoal/timeline'] = { Entries: [ended, removed], Truncated: false }
      server.sendChange({ stale: ['stacks'] })
      await page.getByText('No problems').waitFor()
    },
  )
}

pageTest(
  'Back returns to the filter and the position, and toasts do not pile up',
  shop,
  async (t, { server, tab, page }) => {
    await tab.show('services', VIEWS.services)
    await page.getByLabel('Filter services').fill('mailer')
    await page.getByRole('link', { name: 'shop_mailer' }).click()
    await page.locator('.facts').waitFor()
    await page.goBack()
    t.is(await page.getByLabel('Filter services').inputValue(), 'mailer')

    const Entries = Array.from({ length: 60 }, (_, i) => timelineEntry({ ID: String(i) }))
    server.script.engine!['/shoal/timeline'] = { Entries, Truncated: false }
    await tab.show('timeline', '.entry')
    const link = page.locator('.entry .name').nth(40)
    await link.scrollIntoViewIfNeeded()
    const position = await page.evaluate<number>('scrollY')
    t.true(position > 1000)
    await link.click()
    await page.locator('.facts').waitFor()
    t.is(await page.evaluate('scrollY'), 0)
    await page.goBack()
    await until('the position is restored', async () => (await page.evaluate('scrollY')) === position)

    await page.setViewportSize(NARROW)
    await tab.show('lab', VIEWS.lab)
    for (const number of [1, 2, 3]) {
      server.script.onAction = () => ({ message: `Result ${number}.`, details: ['a detail'] })
      await tab.button('Switch on w2').click()
      await page.getByText(`Result ${number}.`).waitFor()
    }
    t.is(await page.locator('.toast').count(), 1)
    await page.evaluate('scrollTo(0, document.body.scrollHeight)')
    const last = (await page.locator('main > :not(.toasts)').last().boundingBox())!
    t.true(last.y + last.height <= (await page.locator('.toast').boundingBox())!.y)
  },
)
