// Breaks the registry, asks for a forecast, and switches a host off. The result is judged as that of trial.ts.
import { RegistryLogin } from '#proto'
import { type Rng, seededRng } from '../../../../src/common/index.js'
import { pick } from '../../../integration/operations/generator.js'
import { createService } from '../commands.js'
import { runScript } from '../scripted-cluster.js'
import type { Simulation } from '../simulation.js'
import { FOR_EVER_MS } from './generate.js'
import {
  CLUSTER_LOGIN,
  installRegistryFaults,
  JOB_LOGIN,
  keepSpareImages,
  REGISTRY_FAULTS,
  type RegistryFault,
} from './registry-faults.js'
import { Client, type Trial } from './trial.js'

const REGISTRY = 'registry.test'
const SAMPLE_MS = 500
const OBSERVE_MS = 60_000

export interface RegistryScenario {
  readonly seed: number
  readonly fault: RegistryFault
  readonly hasClusterLogin: boolean
  /** Whether the services name their images by digest. */
  readonly isPinned: boolean
  /** The time from the services' start until the forecast. Spare copies take up to two polls. */
  readonly waitMs: number
  /** The point at which the disks of all hosts become too full for spare copies. */
  readonly shortDisks: 'never' | 'from the start' | 'later'
}

export function drawRegistryScenario(seed: number): RegistryScenario {
  const rng: Rng = seededRng(seed)
  return {
    seed,
    fault: pick(rng, REGISTRY_FAULTS),
    hasClusterLogin: pick(rng, [true, false]),
    isPinned: pick(rng, [true, true, false]),
    waitMs: pick(rng, [0, 8000, 40_000, 40_000]),
    shortDisks: pick(rng, ['never', 'never', 'from the start', 'later'] as const),
  }
}

/** Publishes an image, and runs one replica of it with the login of a CI job. */
export async function deployFromRegistry(sim: Simulation, name: string, isPinned = true): Promise<void> {
  const tag = `${REGISTRY}/${name}:1`
  const digest = sim.registry.publish(tag, { files: { '/name': name } })
  const pullOptions = { registryAuth: Buffer.from(JSON.stringify(JOB_LOGIN)).toString('base64url') }
  await createService(sim, name, { image: isPinned ? `${tag}@${digest}` : tag, container: { pullOptions } })
  await sim.until(`${name} runs`, () => sim.containers(name).some((c) => c.isHealthy), 60_000)
}

export function runRegistryTrial(scenario: RegistryScenario, trace?: (line: string) => void): Promise<Trial> {
  const { seed, fault, hasClusterLogin, isPinned, waitMs, shortDisks } = scenario
  return runScript({ seed, hosts: ['m1', 'm2', 'm3', 'w1', 'w2'], trace }, async (sim) => {
    const faults = installRegistryFaults(sim)
    let usedPercent = shortDisks === 'from the start' ? 90 : 10
    for (const host of sim.hosts) keepSpareImages(host, () => usedPercent)
    const login = RegistryLogin.create({ registry: REGISTRY, ...CLUSTER_LOGIN })
    if (hasClusterLogin) await sim.call(({ features }) => features.registries.login(login))
    const names = ['web', 'api', 'worker']
    for (const name of names) await deployFromRegistry(sim, name, isPinned)
    await sim.clock.sleep(1000 + waitMs)
    if (shortDisks === 'later') {
      usedPercent = 90
      await sim.clock.sleep(20_000)
    }
    const victim = sim.containers(names[seed % names.length])[0]!.host
    const forecastNow = async () =>
      (await sim.call(({ features }) => features.forecast.get({ nodes: [victim.name] }))).Failures[0]!

    // A promise that does not name the registry has to hold also if that fails afterwards.
    const earlier = await forecastNow()
    faults.add(fault)
    const reasons = earlier.Stacks.flatMap((stack) => stack.Services).flatMap((service) => service.Reasons)
    const forecast = reasons.some(({ Kind }) => Kind === 'image_pull') ? await forecastNow() : earlier

    const clients = sim
      .view()
      .list('service')
      .map((service) => new Client(sim, service))
    sim.log(`the registry ${fault}; switching off ${victim.name}: ${JSON.stringify(forecast)}`)
    void victim.powerOff(FOR_EVER_MS)
    sim.clock.every(SAMPLE_MS, () => clients.map((client) => client.sample()))
    await sim.clock.sleep(OBSERVE_MS)
    return {
      forecast,
      hasLeader: !!sim.raft.leader,
      services: clients.map((client) => ({ name: client.name, stack: '', happened: client.impact() })),
    }
  })
}
