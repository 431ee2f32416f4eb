// One process of a lab's simulated workers: node main.js DIRECTORY NUMBER. The lab starts it (lab/simulated.ts).
import { renameSync, writeFileSync } from 'node:fs'
import { systemClock as clock, createLogger, systemRng as rng } from '../common/index.js'
import {
  readJson,
  type SimulatorSettings,
  settingsFile,
  statusFile,
  sumOfStatuses,
  WORKERS_PER_PROCESS,
  workerName,
} from '../lab/simulator-files.js'
import { createCaClient } from '../manager/ca/client.js'
import { SimulatedWorker } from './worker.js'

const POLL_INTERVAL_MS = 200
/** How many workers of a process join at once. */
const JOINS_MAX = 2
const CONNECT_INTERVAL_MS = 30

/**
 * Lets one agent connect at a time, with a pause. A hundred TLS handshakes at once would block the event loop for so long
 * that the other agents' keepalives time out, and then all of them would reconnect and time out without end.
 */
function createThrottle(): () => Promise<void> {
  let last = Promise.resolve()
  return () => {
    last = last.then(() => clock.sleep(CONNECT_INTERVAL_MS))
    return last
  }
}

async function main(dir: string, number: number): Promise<never> {
  const logger = createLogger('info', 'text')
  const ca = createCaClient({ clock })
  const throttle = createThrottle()
  const readSettings = (): SimulatorSettings => readJson<SimulatorSettings>(settingsFile(dir))!
  let settings = readSettings()
  const first = number * WORKERS_PER_PROCESS
  const workers: SimulatedWorker[] = []
  const wanted = (): number => Math.min(WORKERS_PER_PROCESS, Math.max(0, settings.count - first))
  let joins = 0
  const startWorkers = (): void => {
    while (workers.length < wanted() && joins < JOINS_MAX) {
      const name = workerName(first + workers.length + 1)
      const modules = { clock, rng, ca, throttle, logger: logger.child({ node: name }), settings: () => settings }
      const worker = new SimulatedWorker(name, dir, modules)
      workers.push(worker)
      joins++
      void worker.start().then(() => {
        joins--
        startWorkers()
      })
    }
  }
  for (let written = ''; ; settings = readSettings()) {
    await Promise.all(workers.splice(wanted()).map((worker) => worker.stop()))
    startWorkers()
    for (const worker of workers) void worker.renewIfDue()
    const status = JSON.stringify(sumOfStatuses(workers.map((worker) => worker.status)))
    if (status !== written) {
      const file = statusFile(dir, number)
      writeFileSync(`${file}.new`, status)
      renameSync(`${file}.new`, file)
      written = status
    }
    await clock.sleep(POLL_INTERVAL_MS)
  }
}

// An error ends the process with its stack, which goes to the log.
void main(process.argv[2]!, Number(process.argv[3]))
