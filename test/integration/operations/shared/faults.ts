// The faults of both the operations soak and the simulation.
import { pick, shuffled } from '../generator.js'
import type { Definitions, StepDriver } from './driver.js'

/** The victim, and the other hosts in a random order. */
async function sides(d: StepDriver): Promise<[string, string[]]> {
  const host = await d.victim()
  return [host, shuffled(d.rng, d.hosts()).filter((other) => other !== host)]
}

export const SHARED_FAULTS = {
  'power-off': async (d) => d.faults.powerOff(await d.victim()),
  'daemon crash': async (d) => d.faults.killDaemon(await d.victim()),
  freeze: async (d) => d.faults.freeze(await d.victim()),
  isolation: async (d) => d.faults.isolate(await d.victim()),
  // One or two hosts against the rest, or one broken link between hosts that reach all others.
  async partition(d) {
    const [host, others] = await sides(d)
    const links = pick(d.rng, [
      { from: [host], to: others },
      { from: [host, ...others.slice(0, 1)], to: others.slice(1) },
      { from: [host], to: others.slice(0, 1) },
    ])
    await d.faults.cut({ ...links, oneWay: false })
  },
  async 'one-way partition'(d) {
    const [host, others] = await sides(d)
    const some = others.slice(0, pick(d.rng, [1, 2, others.length]))
    const links = pick(d.rng, [
      { from: [host], to: some },
      { from: some, to: [host] },
    ])
    await d.faults.cut({ ...links, oneWay: true })
  },
  'packet loss': async (d) => d.faults.dropPackets(await d.victim()),
  'full disk': async (d) => d.faults.fillDisk(await d.victim()),
  'clock jump': async (d) =>
    d.faults.shiftClock(await d.victim(), pick(d.rng, [-1, 1]) * pick(d.rng, [10_000, 300_000, 3_600_000])),
  'full target': (d) => d.faults.fillTarget(),
  'dead registry': (d) => d.faults.takeDown('registry'),
  'dead CA': (d) => d.faults.takeDown('CA'),
  'dead receiver': (d) => d.faults.takeDown('receiver'),
  'killed command': (d) => d.faults.killCommand(),
} satisfies Definitions<'faults'>
