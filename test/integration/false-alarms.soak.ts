// npm run soak -- false-alarms [MINUTES]: nothing is lost, whatever else keeps this machine busy; so no node may be taken for lost, and
// no task be replaced. Start it beside real load: the load average is printed.
import { loadavg } from 'node:os'
import { clock, lab, nodes, ok, running, swarm, tasks, webImage } from './support.js'

const minutes = Number(process.argv[2] ?? 60)
if (!(minutes > 0))
  throw new Error(`npm run soak -- false-alarms [MINUTES]: ${process.argv[2]} is no number of minutes`)
const TASKS = 10
const POLL_INTERVAL_MS = 500
const REPORT_MS = 300_000

const say = (line: string): void => console.log(`${new Date(clock.now()).toISOString().slice(11, 19)} ${line}`)
const l = await lab('sfa', '10.92.82', 3, 3)
let alarms = 0
let elections = 0
let looks = 0
let unanswered = 0
try {
  const [m1, ...others] = l.plan.hosts as readonly [(typeof l.plan.hosts)[number]]
  await swarm(l)
  const image = await webImage(l, m1)
  for (const h of others) await ok(h, 'pull', '-q', image)
  await ok(m1, 'service', 'create', '-q', '--name', 'web', '--replicas', String(TASKS), image)
  const first = new Set((await running(m1, 'web', TASKS, 120)).map((t) => t.ID))
  say(`${TASKS} tasks on ${l.plan.hosts.length} hosts`)

  const end = clock.monotonic() + minutes * 60_000
  let report = clock.monotonic() + REPORT_MS
  let leader = ''
  let down = new Set<string>()
  while (clock.monotonic() < end) {
    try {
      const all = await nodes(m1)
      const lost = new Set(all.filter((n) => n.Status.State !== 'ready').map((n) => n.Description.Hostname))
      for (const name of lost)
        if (!down.has(name)) {
          alarms++
          say(`FALSE ALARM: ${name} is ${all.find((n) => n.Description.Hostname === name)!.Status.State}`)
        }
      down = lost
      const leads = all.find((n) => n.ManagerStatus?.Leader)?.Description.Hostname ?? leader
      if (leader && leads !== leader) {
        elections++
        say(`${leads} leads instead of ${leader}`)
      }
      leader = leads
      for (const t of await tasks(m1, 'web'))
        if (!first.has(t.ID)) {
          alarms++
          first.add(t.ID)
          say(`FALSE ALARM: task ${t.ID} replaces another in slot ${t.Slot}`)
        }
      looks++
    } catch (e) {
      unanswered++
      say(`no answer: ${(e as Error).message}`)
    }
    if (clock.monotonic() > report) {
      report += REPORT_MS
      say(`load ${loadavg()[0]!.toFixed(1)}, ${looks} looks, ${alarms} false alarms`)
    }
    await clock.sleep(POLL_INTERVAL_MS)
  }
} finally {
  await l.down()
}
console.log(
  `${minutes} minutes, ${looks} looks, ${unanswered} unanswered, ${elections} elections, ${alarms} false alarms`,
)
process.exitCode = alarms === 0 ? 0 : 1
