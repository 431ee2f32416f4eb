// npm run soak -- timeline [--seed N] [--name LAB] [--subnet A.B.C] [--keep FILE]
// Runs a site with traffic through three faults and a change of leader, and looks for each in the timeline and the charts.
// With --keep it writes the faults and the results to FILE instead of printing them, and leaves the lab and a dashboard
// running, so that somebody can try to name the faults from the dashboard alone.
import { spawn } from 'node:child_process'
import { appendFileSync, openSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import type { TimelineEntryJson, TimelineJson } from '../../src/common/api/timeline.js'
import { seededRng } from '../../src/common/index.js'
import { type LabHost, SHOAL } from '../../src/lab/index.js'
import { run } from '../support/run.js'
import { soakSeed } from '../support/seed.js'
import { call, lab, nodes, running, swarm, until, webImage } from './support.js'

const { values: options } = parseArgs({
  options: {
    seed: { type: 'string' },
    name: { type: 'string', default: 'timeline' },
    subnet: { type: 'string', default: '10.93.171' },
    keep: { type: 'string' },
  },
})
const rng = seededRng(soakSeed(options.seed))
if (options.keep) writeFileSync(options.keep, '')
const report = (line: string): void => (options.keep ? appendFileSync(options.keep, `${line}\n`) : console.log(line))

const DOMAIN = 'shop.internal'
const WAIT_SECONDS = 150
const cluster = await lab(options.name, options.subnet, 3, 1)
const [m1, m2, w1] = ['m1', 'm2', 'w1'].map((name) => cluster.host(name)) as [LabHost, LabHost, LabHost]

async function shoal(args: readonly string[], { input = '' } = {}): Promise<string> {
  const { status, stdout, stderr } = await run(SHOAL, ['-H', `unix://${m2.socket}`, ...args], {
    input,
    timeout: 240_000,
  })
  if (status !== 0) throw new Error(`shoal ${args.join(' ')}: ${stderr}`)
  return stdout
}

/** Each page of the site needs the database. */
const WEB = String.raw`mkdir -p /w/cgi-bin; cat >/w/cgi-bin/page <<'END'
#!/bin/sh
if timeout 2 wget -qO /dev/null http://$DB_HOST/; then s='200 OK'; else s='500 Error'; fi
printf 'HTTP/1.0 %s\r\nContent-Length: 0\r\n\r\n' "$s"
END
chmod +x /w/cgi-bin/page; exec httpd -f -h /w`

function deploy(image: string, { DB_HOST = 'db', SMTP_HOST = 'mail' } = {}): Promise<string> {
  const service = (script: string, deploy: object, environment = {}): object => ({
    ...{ image, deploy, environment, stop_signal: 'KILL' },
    command: ['sh', '-c', script.replaceAll('$', () => '$$')],
  })
  const on = (constraint: string): object => ({ placement: { constraints: [constraint] } })
  const request = `timeout 5 wget -qO /dev/null --header 'Host: ${DOMAIN}' http://${m2.address}/cgi-bin/page`
  const services = {
    web: service(
      WEB,
      { replicas: 2, labels: { 'shoal.domain': DOMAIN, 'shoal.domain.tls': 'none' }, ...on('node.role==manager') },
      { DB_HOST },
    ),
    db: service('mkdir /w; echo ok >/w/index.html; exec httpd -f -h /w', on('node.hostname==w1')),
    mailer: service(
      'echo starting; [ "$SMTP_HOST" ] && exec sleep 1d; echo "fatal: SMTP_HOST is not set"; exit 78',
      on('node.hostname==m3'),
      { SMTP_HOST },
    ),
    client: service(`while :; do ${request} & sleep 0.5; done`, on('node.hostname==m3')),
  }
  return shoal(['stack', 'deploy', '--detach', '-c', '-', 'shop'], { input: JSON.stringify({ services }) })
}

interface Fault {
  readonly text: string
  readonly cause: (image: string) => Promise<unknown>
  readonly repair: (image: string) => Promise<unknown>
  /** Each has to match an entry of its time, as `lineOf` has it. */
  readonly entries: readonly RegExp[]
  readonly failsRequests?: true
}

const DB_IS_DOWN = /^critical problem shop_db /

const FAULTS: Fault[] = [
  {
    text: 'host w1 lost power: shop_db was down, and the site answered with errors',
    cause: () => cluster.kill(w1),
    repair: () => cluster.start(w1),
    entries: [/problem w1 is not responding/, /task shop_db a task was lost/, DB_IS_DOWN],
    failsRequests: true,
  },
  {
    text: 'node w1 was drained: shop_db fitted nowhere else, and the site answered with errors',
    cause: () => shoal(['node', 'update', '--availability', 'drain', 'w1']),
    repair: () => shoal(['node', 'update', '--availability', 'active', 'w1']),
    entries: [/node w1 was drained/, DB_IS_DOWN],
    failsRequests: true,
  },
  {
    text: 'a deploy gave shop_web a wrong DB_HOST: its tasks ran, and the site answered with errors',
    cause: (image) => deploy(image, { DB_HOST: '127.0.0.1:1' }),
    repair: deploy,
    entries: [/deploy shop_web was updated: env/, /^critical problem shop.internal /],
    failsRequests: true,
  },
  {
    text: 'a deploy left shop_mailer without SMTP_HOST: it crashed repeatedly, and the site was not affected',
    cause: (image) => deploy(image, { SMTP_HOST: '' }),
    repair: deploy,
    entries: [
      /deploy shop_mailer was updated: env/,
      /task shop_mailer .*exit \(78\).*SMTP_HOST is not set/,
      /problem shop_mailer /,
    ],
  },
  {
    text: 'shop_web was updated to an image that does not exist: the update paused, and the site kept serving',
    cause: (image) =>
      shoal(['service', 'update', '--detach', '--no-resolve-image', '--image', `${image}.1`, 'shop_web']),
    repair: deploy,
    entries: [/deploy shop_web was updated: image/, /task shop_web a task was rejected/, /problem shop_web /],
  },
  {
    text: 'shop_db was scaled to 0: the site answered with errors',
    cause: () => shoal(['service', 'scale', '--detach', 'shop_db=0']),
    repair: () => shoal(['service', 'scale', '--detach', 'shop_db=1']),
    entries: [/service shop_db was scaled from 1 to 0/, /^critical problem shop.internal /],
    failsRequests: true,
  },
]

async function changeOfLeader(): Promise<Fault> {
  const leader = cluster.host((await nodes(m2)).find((node) => node.ManagerStatus?.Leader)!.Description.Hostname)
  return {
    text: `the daemon of the leader ${leader.name} was killed and started again: another manager was elected`,
    cause: () => cluster.killDaemon(leader),
    repair: () => cluster.startDaemon(leader),
    entries: [new RegExp(`election m\\d became the leader, after ${leader.name}`)],
  }
}

const lineOf = (e: TimelineEntryJson): string =>
  [e.Severity, e.Kind, e.Subject.Name, e.Message, ...(e.Log ?? []).map((line) => line.Text)].join(' ')

async function missingEntries(host: LabHost, fault: Fault, fromMs: number, toMs: number): Promise<RegExp[]> {
  const { Entries } = await call<TimelineJson>(
    host.socket,
    'GET',
    `/shoal/timeline?logs=1&since=${fromMs / 1000}&until=${toMs / 1000}`,
  )
  const lines = Entries.filter((entry) => !entry.Problem?.Resolved).map(lineOf)
  return fault.entries.filter((pattern) => !lines.some((line) => pattern.test(line)))
}

async function hasErrorsInChart(host: LabHost, fromMs: number, toMs: number): Promise<boolean> {
  const { Samples } = await call<{ Samples: { Time: string; ErrorsPerSecond: number }[] }>(
    host.socket,
    'GET',
    `/shoal/usage?domain=${DOMAIN}&since=${fromMs / 1000}`,
  )
  return Samples.some((sample) => Date.parse(sample.Time) <= toMs + 30_000 && sample.ErrorsPerSecond > 0)
}

async function waitUntilHealthy(): Promise<void> {
  await until('the swarm has no problems', WAIT_SECONDS, async () => {
    await sleep(1000)
    return (await call<{ Problems: unknown[] }>(m2.socket, 'GET', '/shoal/status')).Problems.length === 0
  })
  // A problem that returns within 10 s has not ended.
  await sleep(15_000)
}

async function leaveDashboardRunning(): Promise<void> {
  const log = join(cluster.plan.dir, 'dashboard.log')
  const child = spawn(SHOAL, ['-H', `unix://${m2.socket}`, 'dashboard', '--read-only'], {
    detached: true,
    stdio: ['ignore', openSync(log, 'w', 0o600), 'ignore'],
  })
  child.unref()
  console.log(await until('the dashboard has started', WAIT_SECONDS, async () => readFileSync(log, 'utf8').trim()))
  console.log(`To end it: kill ${child.pid}; shoal lab down --name ${cluster.plan.name}`)
}

async function soak(): Promise<string[]> {
  const image = await webImage(cluster, m1)
  await swarm(cluster)
  await shoal(['gateway', 'enable'])
  await deploy(image)
  await running(m2, 'shop_client', 1, WAIT_SECONDS)
  await waitUntilHealthy()
  // The charts begin with normal traffic.
  await sleep(30_000)
  const caused: [Fault, fromMs: number, toMs: number][] = []
  // The election follows at least one fault, whose record has to outlive it.
  const electionAt = 1 + Math.floor(rng.random() * 3)
  for (let step = 0; step < 4; step++) {
    const fault =
      step === electionAt ? await changeOfLeader() : FAULTS.splice(Math.floor(rng.random() * FAULTS.length), 1)[0]!
    const fromMs = Date.now()
    await fault.cause(image)
    await sleep(step === electionAt ? 0 : 25_000)
    // What is still missing after that is reported below.
    await until('the fault is recorded', 90, async () => {
      await sleep(1000)
      return (await missingEntries(cluster.bestManagers()[0]!, fault, fromMs, Date.now())).length === 0
    }).catch(() => {})
    const toMs = Date.now()
    caused.push([fault, fromMs, toMs])
    report(`${new Date(fromMs).toISOString()} to ${new Date(toMs).toISOString()}: ${fault.text}`)
    await fault.repair(image)
    await waitUntilHealthy()
  }
  const failures: string[] = []
  for (const host of cluster.bestManagers())
    for (const [fault, fromMs, toMs] of caused) {
      for (const pattern of await missingEntries(host, fault, fromMs, toMs))
        failures.push(`${host.name} has no entry ${pattern}`)
      if (fault.failsRequests && !(await hasErrorsInChart(host, fromMs, toMs)))
        failures.push(`${host.name} has no errors in its chart for: ${fault.text}`)
    }
  return failures
}

// The clock's timers keep no process alive.
const alive = setInterval(() => {}, 1000)
let isKept = false
try {
  const failures = await soak()
  for (const failure of failures) report(`FAILED: ${failure}`)
  console.log(
    failures.length === 0 ? 'each fault is in the timeline of each manager' : `${failures.length} checks have failed`,
  )
  process.exitCode = Number(failures.length > 0)
  if (options.keep) await leaveDashboardRunning()
  isKept = options.keep !== undefined
} finally {
  if (!isKept) await cluster.down()
  clearInterval(alive)
}
