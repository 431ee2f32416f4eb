// npm run soak -- copies [SEQUENCES] [--seed N] [--batch SIZE] [--sequence STEPS] [--short] [--no-shrink] [--trace]
// Random sequences of commands on real daemons, against a model of the acknowledged writes: docs/internals/copies-soak.md.

import { mkdirSync } from 'node:fs'
import { resolve } from 'node:path'
import { requireProgram } from '../support/skip.js'
import { Batch } from './copies/batch.js'
import { WORKERS } from './copies/driver.js'
import { LabDriver } from './copies/lab-driver.js'
import { type BatchRunner, readOptions, search } from './copies/search.js'
import { saveLogs } from './operations/report.js'
import { lab } from './support.js'

const options = readOptions({ sequences: 300, batchSize: 15 })
for (const program of ['restic', 'mkfs.btrfs', 'busybox']) requireProgram(program)
// The commands run in this process, and must not read the user's settings.
process.env.DOCKER_CONFIG = '/nonexistent'

const interrupted = new Promise<never>((_, reject) => {
  for (const name of ['SIGINT', 'SIGTERM']) process.on(name, () => reject(new Error(`stopped by ${name}`)))
})
// A signal between two batches ends the next one.
interrupted.catch(() => {})
let batches = 0

const runOnLab: BatchRunner = async (sequences, observer) => {
  const logDir = resolve('build/copies', `${options.seed}-${++batches}`)
  // Runs with different seeds can share a machine.
  const l = await lab(`cp${options.seed.toString(36)}`, `10.104.${options.seed % 256}`, 1, WORKERS.length)
  let hasPassed = false
  try {
    const batch = LabDriver.create(l).then((driver) => new Batch(driver, sequences, observer).run())
    const results = await Promise.race([batch, interrupted])
    hasPassed = results.every((failure) => failure === null)
    return results
  } finally {
    if (!hasPassed) {
      mkdirSync(logDir, { recursive: true })
      saveLogs(l, logDir)
      console.log(`the daemons' logs are in ${logDir}`)
    }
    await l.down()
  }
}

process.exit((await search(options, runOnLab)) ? 0 : 1)
