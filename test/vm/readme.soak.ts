// npm run soak -- readme [--upgrade] [--qemu] [--interactive]: the README's commands from a laptop, over SSH, on three virtual
// machines behind 1:1 NAT, with a client that reads and writes (docs/internals/vm-tests.md).
import { chmodSync, mkdtempSync, rmSync } from 'node:fs'
import { createInterface } from 'node:readline'
import { parseArgs } from 'node:util'
import { systemClock } from '../../src/common/index.js'
import { builtCheckout, previousRevision } from '../compatibility/previous-release.js'
import { CloudNetwork } from './cloud-network.js'
import { Laptop } from './laptop.js'
import type { Machine } from './machine.js'
import type { Step } from './readme-context.js'
import { summarize, Traffic } from './traffic.js'

const { values } = parseArgs({
  options: { interactive: { type: 'boolean' }, qemu: { type: 'boolean' }, upgrade: { type: 'boolean' } },
})
const previous = values.upgrade ? builtCheckout(previousRevision()) : null
// Ganesha cannot export a tmpfs, which /tmp may be.
const dir = mkdtempSync('/var/tmp/shoal-readme-')
chmodSync(dir, 0o755)
const network = new CloudNetwork(dir, !values.qemu)
const laptop = new Laptop(dir)
const machines: Machine[] = []
const traffic = new Traffic()

/** Imports the steps again, so that a corrected step can be repeated on the same machines. */
async function loadSteps(): Promise<Step[]> {
  const module: typeof import('./readme-steps.js') = await import(`./readme-steps.js?${systemClock.monotonic()}`)
  return module.steps({ network, laptop, machines, traffic }, previous)
}

async function runSteps(first = 0, last = Number.POSITIVE_INFINITY): Promise<void> {
  for (const [i, step] of (await loadSteps()).entries()) {
    if (i < first || i > last) continue
    const beganMs = systemClock.now()
    try {
      await step.run()
    } finally {
      if (traffic.requests.length > 0) console.log(`== client: ${summarize(traffic.since(beganMs))}`)
    }
    console.log(`== passed step ${i} in ${Math.round((systemClock.now() - beganMs) / 1000)} s: ${step.name}`)
  }
}

/** Runs the lines of standard input, and keeps the machines after a failure. */
async function interact(): Promise<void> {
  const prompt = '== enter a step, FIRST-LAST, pause, or a command for the laptop'
  for (const [i, { name }] of (await loadSteps()).entries()) console.log(`${i} ${name}`)
  console.log(prompt)
  for await (const line of createInterface({ input: process.stdin })) {
    for (const part of [...machines, traffic]) part.setPaused(line === 'pause')
    const [, first, last = first] = /^(\d+)(?:-(\d+))?$/.exec(line) ?? []
    if (first) await runSteps(Number(first), Number(last)).catch(console.error)
    else if (line !== 'pause') await laptop.run(line).catch(console.error)
    console.log(prompt)
  }
}

try {
  await network.start()
  await (values.interactive ? interact() : runSteps())
} finally {
  traffic.stop()
  for (const machine of machines) await machine.close()
  network.stop()
  rmSync(dir, { recursive: true })
}
