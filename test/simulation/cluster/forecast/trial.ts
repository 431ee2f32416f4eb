// Asks for a forecast, switches the hosts off, and compares. What has happened is read from the containers alone.

import { MountType, type Service } from '#proto'
import { type FailureForecast, type Impact, impactText, survives } from '../../../../src/common/api/forecast.js'
import { intBetween, type Rng, seededRng } from '../../../../src/common/index.js'
import { stackOf } from '../../../../src/manager/objects/index.js'
import { pick, shuffled } from '../../../integration/operations/generator.js'
import type { Container } from '../model/executor.js'
import type { Host } from '../model/host.js'
import { appendWrite, writesIn } from '../model/writes.js'
import { runScript } from '../scripted-cluster.js'
import type { Simulation } from '../simulation.js'
import { FOR_EVER_MS, generateCluster, TOPOLOGIES } from './generate.js'

const SAMPLE_MS = 500
/** How long a trial is observed, which is longer than the slowest failover and start. */
const OBSERVE_MS = 100_000
const UNAFFECTED: Impact = { Outcome: 'keeps serving', DowntimeSeconds: 0, MaxLossSeconds: 0 }

export interface Trial {
  readonly forecast: FailureForecast
  readonly hasLeader: boolean
  readonly services: readonly { readonly name: string; readonly stack: string; readonly happened: Impact }[]
}

export function runTrial(seed: number, trace?: (line: string) => void): Promise<Trial> {
  const rng = seededRng(seed)
  const hosts = TOPOLOGIES[seed % TOPOLOGIES.length]!.split(' ')
  return runScript({ seed, hosts, trace, cluster: { volumeHomes: seed % 3 > 0 } }, async (sim) => {
    await generateCluster(sim, rng)
    const writes = sim.clock.every(SAMPLE_MS, () => {
      for (const { mounts } of sim.containers().filter(answers))
        for (const directory of mounts.values()) appendWrite(directory, sim.time.now)
    })
    await sim.clock.sleep(intBetween(rng, 15_000, 25_000))
    const victims = chooseVictims(sim, rng)
    const { Failures } = await sim.call(({ features }) =>
      features.forecast.get({ nodes: victims.map((host) => host.name) }),
    )
    const clients = sim
      .view()
      .list('service')
      .map((service) => new Client(sim, service))
    writes.cancel()
    sim.log(`switching off ${victims.map((host) => host.name)}: ${JSON.stringify(Failures)}`)
    for (const host of victims) void host.powerOff(FOR_EVER_MS)
    sim.clock.every(SAMPLE_MS, () => clients.map((client) => client.sample()))
    await sim.clock.sleep(OBSERVE_MS)
    return {
      forecast: Failures[0]!,
      hasLeader: !!sim.raft.leader && sim.raft.hasQuorum(sim.raft.leader),
      services: clients.map((client) => ({
        name: client.name,
        stack: stackOf(client.service.spec),
        happened: client.impact(),
      })),
    }
  })
}

/** Chooses the hosts that fail: mostly one, and otherwise two, or a home with its standby. */
function chooseVictims(sim: Simulation, rng: Rng): Host[] {
  const running = shuffled(
    rng,
    sim.hosts.filter((host) => host.daemon),
  )
  const volume = sim
    .view()
    .list('volume')
    .find(({ isArmed }) => isArmed)
  const pair = volume ? [sim.host(volume.home)!, sim.host(volume.standby!.nodeId)!] : running
  return pick(rng, [running, running, pair]).slice(0, pick(rng, [1, 1, 1, 2]))
}

const answers = (container: Container): boolean => container.isHealthy && !container.isFenced

/** Watches one service from the moment of the failure. A task that has started without its data does not serve. */
export class Client {
  readonly name: string
  readonly #failedMs: number
  readonly #before: readonly Container[]
  /** The times of each volume's writes. */
  readonly #written: ReadonlyMap<string, readonly number[]>
  readonly #gateways: readonly Host[]
  readonly #wasServing: boolean
  #downtimeMs = 0

  constructor(
    private readonly sim: Simulation,
    readonly service: Service,
  ) {
    this.name = service.spec!.annotations!.name
    this.#failedMs = sim.time.now
    this.#before = sim.containers(this.name).filter(answers)
    this.#written = new Map(
      this.#before.flatMap((c) => [...c.mounts].map(([name, directory]) => [name, writesIn(directory)])),
    )
    this.#gateways = sim.hosts.filter((host) => sim.view().get('node', host.nodeId)?.description?.gateway)
    this.#wasServing = this.#isServing()
  }

  sample(): void {
    if (!this.#isServing()) this.#downtimeMs = this.sim.time.now + SAMPLE_MS - this.#failedMs
  }

  impact(): Impact {
    const MaxLossSeconds = this.#lossSeconds()
    if (!this.#wasServing) return { Outcome: 'not serving', DowntimeSeconds: null, MaxLossSeconds }
    if (!this.#isServing()) return { Outcome: 'needs an operator', DowntimeSeconds: null, MaxLossSeconds }
    return {
      Outcome: this.#downtimeMs > 0 ? 'returns' : 'keeps serving',
      DowntimeSeconds: this.#downtimeMs / 1000,
      MaxLossSeconds,
    }
  }

  #isServing(): boolean {
    const { labels } = this.service.spec!.annotations!
    if (labels['shoal.domain'] && !this.#gateways.some((host) => host.daemon)) return false
    const serving = this.sim.containers(this.name).filter((c) => answers(c) && this.#hasData(c))
    return serving.length >= (labels['shoal.min-available'] ? 2 : 1)
  }

  #hasData(container: Container): boolean {
    if (this.#before.includes(container)) return true
    // The clients do not write to these, which never leave their host.
    if (container.task.spec!.container!.mounts.some((m) => m.type === MountType.BIND || m.source === '')) return false
    return (
      container.task.volumes.length > 0 ||
      [...container.mounts.values()].every((directory) => writesIn(directory).length > 0)
    )
  }

  /** The age of the oldest write that no running host has in its active copy. Null if a volume has no such copy. */
  #lossSeconds(): number | null {
    let lossMs = 0
    for (const [name, written] of this.#written) {
      const copies = this.sim.hosts.flatMap(({ daemon, disk }) => (daemon && disk.resolve(name)) || [])
      if (copies.length === 0) return null
      const kept = new Set(copies.flatMap(({ data }) => writesIn(data)))
      lossMs = Math.max(lossMs, this.#failedMs - (written.find((ms) => !kept.has(ms)) ?? this.#failedMs))
    }
    return lossMs / 1000
  }
}

export const promisedFor = ({ Stacks }: FailureForecast, name: string): Impact =>
  Stacks.flatMap((stack) => stack.Services).find(({ Name }) => Name === name) ?? UNAFFECTED

/** Lists where the forecast for the quorum, a service or its stack has promised more than happened. */
export function brokenPromises({ forecast, hasLeader, services }: Trial): string[] {
  const broken = services.flatMap(({ name, stack, happened }) =>
    [promisedFor(forecast, name), forecast.Stacks.find(({ Name }) => Name === (stack || name)) ?? UNAFFECTED].flatMap(
      (promised) => {
        const exceeds = (key: 'DowntimeSeconds' | 'MaxLossSeconds'): boolean =>
          (happened[key] ?? Infinity) > (promised[key] ?? Infinity)
        const what =
          survives(promised.Outcome) && !survives(happened.Outcome)
            ? 'outcome'
            : exceeds('DowntimeSeconds')
              ? 'time'
              : exceeds('MaxLossSeconds') && 'loss'
        return what ? `${what} of ${name}: promised "${impactText(promised)}", but "${impactText(happened)}"` : []
      },
    ),
  )
  return [...new Set(broken), ...(forecast.KeepsQuorum && !hasLeader ? ['the quorum is lost'] : [])]
}
