// What the chat and the timeline say about a night's failures, against what has really happened.
import test, { type ExecutionContext } from 'ava'
import { AlertFormat, AlertReceiver, Placement, StartRestoreRequest } from '#proto'
import type { ApiModules } from '../../../src/api/contract.js'
import { clusterProblemsJson, clusterReport } from '../../../src/api/status-report.js'
import type { StatusReport } from '../../../src/cli/system/status-report.js'
import { statusText } from '../../../src/cli/system/status-text.js'
import { incidentContent, incidentsOf as incidentViews } from '../../../src/dashboard/page/state/incidents.js'
import { problemView } from '../../../src/dashboard/server/views.js'
import { incidentsOf } from '../../../src/manager/index.js'
import { VOLUMES } from '../../integration/operations/observations.js'
import { createService } from './commands.js'
import { Snapshots } from './model/snapshots.js'
import { simulate } from './run.js'
import type { Simulation } from './simulation.js'
import { alerts } from './workloads/alerts.js'
import { backups, finishRun } from './workloads/backups.js'
import { CARTS, carts, failover, pairOf, setWait, untilArmed } from './workloads/failover.js'
import { chatMessages, incidents } from './workloads/incidents.js'
import { failOver } from './workloads/standby.js'

const MINUTE = 60_000
const MANAGERS = ['m1', 'm2', 'm3']
const PAGER_URL = 'https://receiver.test/pager'
const RECEIVERS = [alerts, incidents].map((workload) => ({ ...workload, checks: [] }))

const received = (sim: Simulation): string[] => sim.receiver.notifications.map((n) => `${n.status} ${n.kind}`)
const pages = (sim: Simulation): string[] =>
  sim.receiver.requests.flatMap(({ url, body }) => (url === PAGER_URL ? JSON.parse(body!).text : []))
const timelineSince = async (sim: Simulation, sinceMs: number, withIncidents = true) =>
  (await sim.call(({ features }) => features.timeline.list({ sinceMs, withIncidents, limit: 1000 }))).entries

/** Declares a test with alert receivers. The test's log has the messages of their chat. */
function scenario(title: string, script: (t: ExecutionContext, sim: Simulation) => Promise<void>): void {
  test.serial(title, (t) =>
    simulate({ hosts: MANAGERS, workloads: [...RECEIVERS, { ...failover, checks: [] }] }, async (sim) => {
      const pager = { name: 'pager', webhookUrl: PAGER_URL, format: AlertFormat.ALERT_SLACK, isCriticalOnly: true }
      await sim.call(({ monitoring }) => monitoring.alerts.add(AlertReceiver.create(pager)))
      await setWait(sim, null)
      await untilArmed(sim)
      await sim.clock.sleep(2 * MINUTE)
      await script(t, sim).finally(() => t.log(chatMessages(sim).join('\n\n')))
    }),
  )
}

async function whenServing(sim: Simulation): Promise<number> {
  await sim.until('the service runs', () => sim.containers(CARTS).some((c) => c.isHealthy), 20 * MINUTE)
  return sim.clock.now()
}

function assertOutage(t: ExecutionContext, text: string, [fromMs, untilMs]: [number, number], earlyMs = 5000): void {
  const [, day, from, until] = /service carts was down for \S+, from (\S+T)(\S+) until (\S+Z)/.exec(text) ?? []
  const [startError, endError] = [Date.parse(day! + from!) - fromMs, Date.parse(day! + until!) - untilMs]
  t.true(startError >= -earlyMs && startError <= 5000, `the start is off by ${startError} ms: ${text}`)
  t.true(Math.abs(endError) <= 3000, `the end is off by ${endError} ms: ${text}`)
}

/** What `shoal status`, the dashboard and the last chat message say now. */
async function reports(sim: Simulation): Promise<Record<'status' | 'dashboard' | 'chat', string>> {
  const status = await sim.call(({ monitoring }) => monitoring.status.read())
  const Time = new Date(sim.clock.now()).toISOString()
  const report = {
    Time,
    ...clusterReport({ facts: { name: 'm1' }, clock: sim.clock } as unknown as ApiModules, status, ''),
  } as unknown as StatusReport
  const dashboard = incidentViews(clusterProblemsJson(status.problems).map(problemView))
    .map(incidentContent)
    .flatMap(({ headline, advice, shown, collapsed }) => [
      headline,
      advice,
      ...[...shown, ...collapsed].flatMap(({ cause, remedy, otherSteps = '' }) => [cause, remedy, otherSteps]),
    ])
  return { status: statusText(report), dashboard: dashboard.join('\n'), chat: chatMessages(sim).at(-1)! }
}

scenario(
  'in a failover, status, dashboard and chat give the same advice, and afterwards each reason once',
  async (t, sim) => {
    void pairOf(sim).home.powerOff(60 * MINUTE)
    await sim.until('the chat has a message', () => chatMessages(sim).length > 0)
    for (const text of Object.values(await reports(sim)))
      t.deepEqual(
        text.match(/(?:No a|A)ction needed|it fails over|shoal node rm/gi),
        ['No action needed', 'it fails over', 'shoal node rm'],
        text,
      )
    await whenServing(sim)
    await sim.clock.sleep(5 * MINUTE)
    const { status, dashboard } = await reports(sim)
    t.is(sim.problems().filter(({ cause }) => cause.includes('would lose their quorum')).length, 2)
    for (const text of [status, dashboard]) {
      t.is(text.match(/would lose their quorum/g)?.length, 1, text)
      t.notRegex(text, /No action needed|correct that/)
    }
  },
)

for (const hosts of [['m1'], MANAGERS])
  test.serial(`a leader of ${hosts.length} that restarts every 20 s announces a lost host exactly once`, (t) =>
    simulate({ hosts: [...hosts, 'w1'], workloads: RECEIVERS }, async (sim) => {
      sim.clock.every(20_000, () => void sim.leader()?.killDaemon(1000))
      await sim.host('w1')!.powerOff(4 * MINUTE)
      t.deepEqual(received(sim), ['firing node_down'])
      await sim.clock.sleep(2 * MINUTE)
      t.deepEqual(received(sim), ['firing node_down', 'resolved node_down'])
      t.is(chatMessages(sim).length, 2)
    }),
  )

scenario('a failover ends with a summary that has the true times, and can be acknowledged', async (t, sim) => {
  const [{ home, standby }, fromMs] = [pairOf(sim), sim.clock.now()]
  const off = home.powerOff(4 * MINUTE)
  const untilMs = await whenServing(sim)
  await sim.clock.sleep(2 * MINUTE)
  t.regex(chatMessages(sim)[0]!, /service carts is down.*\n {2}No action needed yet/)
  const [withLoss, ...repeated] = chatMessages(sim).filter((text) => /were lost/.test(text))
  t.regex(
    withLoss!,
    /^\[FIRING:1, RESOLVED:1\].*\nvolume carts has failed over .* were lost\n {2}check the .*\nOutage over/,
  )
  t.regex(withLoss!, new RegExp(`Outage over: .* on ${standby.name}\nStill open:\n- node`))
  t.deepEqual(repeated, [])
  assertOutage(t, chatMessages(sim).at(-1)!, [fromMs, untilMs])
  await off
  await sim.clock.sleep(2 * MINUTE)
  const [summary, ...others] = await timelineSince(sim, fromMs)
  t.like(summary, { kind: 'incident', subjectName: home.name, incident: { isResolved: true } })
  for (const text of [summary!.message, chatMessages(sim).at(-1)!]) assertOutage(t, text, [fromMs, untilMs])
  t.deepEqual(await timelineSince(sim, fromMs, false), others)

  const acknowledge = () => sim.call(({ monitoring }) => monitoring.alerts.acknowledgeFailover(CARTS))
  await acknowledge()
  await sim.clock.sleep(20_000)
  t.deepEqual([sim.problems(), received(sim).at(-1)], [[], 'resolved volume_failed_over'])
  await t.throwsAsync(acknowledge(), { message: /no failover to acknowledge/ })
  t.notRegex(chatMessages(sim).join(), /Action needed/)
})

scenario('a refused failover is sent with its command', async (t, sim) => {
  const { home } = pairOf(sim)
  sim.state(Snapshots).usage.set(CARTS, 92)
  await sim.clock.sleep(3 * MINUTE)
  const fromMs = sim.clock.now()
  void home.powerOff(60 * MINUTE)
  await sim.clock.sleep(3 * MINUTE)
  for (const messages of [chatMessages(sim), pages(sim)])
    t.regex(
      messages.at(-1)!,
      /action needed \(critical\)\nAction needed: .*`shoal volume failover carts`.*does not fail over/,
    )
  t.notRegex(chatMessages(sim).join(), /`shoal[^`\n]*…/)
  for (const text of Object.values(await reports(sim))) {
    t.is(/shoal \w+ \w+/.exec(text)?.[0], 'shoal volume failover', text)
    t.notRegex(text, /No action needed/)
  }
  t.notRegex(received(sim).join(), /resolved/)
  t.like(incidentsOf(sim.problems())[0]!.actions, [{ kind: 'failover_refused' }])
  t.true(sim.view().list('incident').length > 0)
  sim.state(Snapshots).usage.delete(CARTS)
  await failOver(sim, carts(sim))
  const untilMs = await whenServing(sim)
  await sim.clock.sleep(MINUTE)
  assertOutage(t, chatMessages(sim).join(), [fromMs, untilMs])
})

scenario(
  'a power failure of all hosts is an incident from the last commit; a restart of all daemons is none',
  async (t, sim) => {
    await Promise.all(sim.hosts.map((host) => host.killDaemon(MINUTE)))
    await sim.clock.sleep(3 * MINUTE)
    t.deepEqual(chatMessages(sim), [])
    const fromMs = sim.clock.now()
    await Promise.all(sim.hosts.map((host, i) => host.powerOff(10 * MINUTE + i * 4000)))
    const untilMs = await whenServing(sim)
    await sim.clock.sleep(3 * MINUTE)
    t.deepEqual(received(sim), ['firing power_failure', 'resolved power_failure'])
    const [summary, ...others] = await timelineSince(sim, fromMs - 2 * MINUTE)
    t.false(others.some(({ incident }) => incident))
    for (const text of [summary!.message, chatMessages(sim).at(-1)!]) {
      t.regex(text, /all hosts were off/)
      assertOutage(t, text, [fromMs, untilMs], 76_000)
    }
  },
)

test.serial('a service that is created just after a power failure is no part of that incident', (t) =>
  simulate({ hosts: MANAGERS }, async (sim) => {
    await createService(sim, 'earlier', { replicas: 3 })
    await sim.clock.sleep(MINUTE)
    const fromMs = sim.clock.now()
    await Promise.all(sim.hosts.map((host) => host.powerOff(MINUTE)))
    await sim.clock.sleep(30_000)
    const placement = Placement.create({ constraints: ['node.hostname==none'] })
    await createService(sim, 'later', { replicas: 1, task: { placement } })
    await sim.clock.sleep(5 * MINUTE)
    const summary = (await timelineSince(sim, fromMs - 2 * MINUTE)).find(
      (e) => e.incident && e.subjectType === 'swarm',
    )!
    t.regex(summary.message, /all hosts were off.*service earlier/)
    t.notRegex(summary.message, /service later/)
    t.true(summary.incident!.isResolved)
  }),
)

scenario('a power failure just after the return of a host is an incident of its own', async (t, sim) => {
  const fromMs = sim.clock.now()
  const { home } = pairOf(sim)
  await home.powerOff(2 * MINUTE)
  await sim.clock.sleep(9000)
  await Promise.all(sim.hosts.map((host) => host.powerOff(MINUTE + (host === home ? 8000 : 0))))
  await sim.clock.sleep(5 * MINUTE)
  const summaries = (await timelineSince(sim, fromMs - 5000)).filter(({ incident }) => incident)
  t.deepEqual(
    summaries.map((e) => [e.subjectType, e.incident!.isResolved, e.message.includes('automatically')]),
    [
      ['node', true, true],
      ['swarm', true, false],
    ],
  )
})

scenario('the timeline has a power failure while a service is still down', async (t, sim) => {
  const [{ home }, fromMs] = [pairOf(sim), sim.clock.now()]
  for (const host of sim.hosts) void host.powerOff((host === home ? 60 : 5) * MINUTE)
  await sim.clock.sleep(8 * MINUTE)
  t.deepEqual(sim.containers(CARTS), [])
  t.regex((await timelineSince(sim, fromMs - 2 * MINUTE))[0]!.message, /^all hosts were off/)
})

test.serial("the summary of a host's failure names a volume that was restored from a backup meanwhile", (t) =>
  simulate({ hosts: [...MANAGERS, 'w1', 'w2'], workloads: [...RECEIVERS, { ...backups, checks: [] }] }, async (sim) => {
    const volume = VOLUMES[0]!
    const home = sim.view().byName('volume', volume)!.homeHostname
    const off = sim.host(home)!.powerOff(4 * MINUTE)
    await sim.clock.sleep(MINUTE)
    const request = StartRestoreRequest.create({ volume, force: true })
    await finishRun(sim, await sim.call(({ features }) => features.backups.startRestore(request)))
    await off
    await sim.clock.sleep(2 * MINUTE)
    t.regex(chatMessages(sim).join('\n'), new RegExp(`volume ${volume} was restored, adopted or abandoned`))
  }),
)
