// run.js SCENARIO ROUNDS DIR: repeats one scenario on one lab, and sends each round's figures to the parent process.
// DIR gets a log of the steps, and after a failure the daemons' logs and the cluster's state.
import type { ChildProcess } from 'node:child_process'
import { subscribe } from 'node:diagnostics_channel'
import { once } from 'node:events'
import { appendFileSync, copyFileSync, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { inspect } from 'node:util'
import { SHOAL } from '../../../src/lab/index.js'
import { run } from '../../support/run.js'
import { startWebhook } from '../monitoring.js'
import { lab as createLab, SHOALD } from '../support.js'
import { Cluster } from './cluster.js'
import { Round } from './round.js'
import { SCENARIOS } from './scenarios.js'
import { Writers } from './writers.js'

const DISK_BYTES = 3 * 2 ** 30
const STATE_COMMANDS = ['status', 'volume ls --cluster', 'service ps --no-trunc db', 'service logs -t --tail 30 db']

const [name, rounds, dir] = process.argv.slice(2) as [string, string, string]
const [scenario, index] = [SCENARIOS[name]!, Object.keys(SCENARIOS).indexOf(name)]
const log = (line: string): void => appendFileSync(join(dir, 'steps.log'), `${new Date().toISOString()} ${line}\n`)
mkdirSync(dir, { recursive: true })

// The lab does not keep the exit statuses of its daemons.
subscribe('child_process', (message) => {
  const child = (message as { process: ChildProcess }).process
  child.once('exit', (status, signal) => {
    const flag = child.spawnargs.indexOf('--data-root')
    if (flag >= 0) log(`the daemon of ${child.spawnargs[flag + 1]} has exited with ${signal ?? status}`)
  })
})

const interrupted = once(
  process.on('SIGINT', () => {}),
  'SIGINT',
)
const workers = scenario.hasWorkers ? 2 : 0
const lab = await createLab(
  `vf${index}`,
  `10.104.${index}`,
  3 - workers,
  workers,
  ['--live-restore'],
  SHOALD,
  DISK_BYTES,
)
const teardowns: (() => unknown)[] = []
const writers = new Writers(lab, scenario.stores?.length ?? 1)

async function runRounds(): Promise<void> {
  const webhook = await startWebhook({ teardown: (step) => teardowns.push(step) }, lab)
  const cluster = new Cluster(lab, webhook, scenario, log)
  await cluster.deploy()
  for (let number = 1; number <= Number(rounds); number++) {
    const round = await Round.begin(cluster, writers)
    await scenario.run(round, lab, number)
    process.send!(await round.finish())
  }
}

async function saveState(): Promise<void> {
  writeFileSync(join(dir, 'acknowledged.jsonl'), writers.acknowledged.map((a) => `${JSON.stringify(a)}\n`).join(''))
  for (const host of lab.plan.hosts) copyFileSync(host.log, join(dir, `${host.name}.log`))
  for (const { socket } of lab.bestManagers().slice(-1))
    for (const line of STATE_COMMANDS) {
      const { stdout, stderr } = await run(SHOAL, ['-H', `unix://${socket}`, ...line.split(' ')], { timeout: 10_000 })
      log(`shoal ${line}\n${stdout}${stderr}`)
    }
}

try {
  await Promise.race([runRounds(), interrupted.then(() => Promise.reject(new Error('interrupted')))])
} catch (e) {
  process.exitCode = 1
  console.log(`FAILED ${name}: ${(e as Error).message}; see ${dir}`)
  log(inspect(e))
  await saveState()
} finally {
  await writers.stop()
  for (const step of teardowns) await step()
  await lab.down()
}
process.exit()
