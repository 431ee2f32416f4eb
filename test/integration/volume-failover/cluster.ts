import { execFileSync } from 'node:child_process'
import { mountTable } from '../../../src/common/mount-table.js'
import type { FailoverJson, StandbyJson } from '../../../src/common/rules/volume-standby.js'
import { formSwarm } from '../../../src/lab/swarm.js'
import { succeeds } from '../backup-kit.js'
import type { Webhook } from '../monitoring.js'
import { call, clock, type Lab, type LabHost, nodes } from '../support.js'
import { buildImage, type Store } from './image.js'
import { PORT } from './writers.js'

const TIMEOUT_MS = 240_000
const POLL_INTERVAL_MS = 2000

export interface VolumeJson {
  readonly Home: { readonly Hostname: string } | null
  readonly Standby: StandbyJson | null
  readonly LastFailover: FailoverJson | null
  readonly Copies: readonly { readonly Hostname: string; readonly State: string }[]
}

export interface ClusterOptions {
  /** Default: a file, which costs least CPU time. */
  readonly stores?: readonly Store[]
  /** One manager, and the copies on two workers. Otherwise all three hosts are managers. */
  readonly hasWorkers?: boolean
  /** Leaves out the label for automatic failover. */
  readonly isManual?: boolean
  /** The label shoal.failover.after. */
  readonly after?: string
}

/** Three hosts with the service `db`, whose volume `data` has a standby. */
export class Cluster {
  readonly stores: readonly Store[]

  constructor(
    readonly lab: Lab,
    readonly webhook: Webhook,
    private readonly options: ClusterOptions,
    readonly log: (line: string) => void,
  ) {
    this.stores = options.stores ?? ['file']
  }

  async deploy(): Promise<void> {
    const { lab, options, stores } = this
    await formSwarm(lab, lab.plan, this.log)
    const labels = ['size=512M', 'standby=10s', ...(options.isManual ? [] : ['failover.max-loss=1m'])]
    if (options.after) labels.push(`failover.after=${options.after}`)
    await this.shoal(`alert add soak --webhook ${this.webhook.url}/alerts`)
    await succeeds(this.manager, [
      ...['service', 'create', '--detach', '--name', 'db', '--publish', `${PORT}:8000`],
      ...['--env', `STORES=${stores.join(' ')}`, '--env', 'NODE={{.Node.Hostname}}'],
      ...['--mount', `src=data,dst=/data,${labels.map((label) => `volume-label=shoal.${label}`).join()}`],
      ...(options.hasWorkers ? ['--constraint', 'node.role==worker'] : []),
      await buildImage(lab, stores),
    ])
  }

  /** The host that is not asked, since it has a fault that the lab does not know of. */
  faulty: LabHost | null = null

  get manager(): LabHost {
    return this.lab.bestManagers().find((host) => host !== this.faulty)!
  }

  async shoal(line: string, host = this.manager): Promise<void> {
    this.log(`${host.name}: shoal ${line}`)
    this.log(await succeeds(host, line.split(' ')))
  }

  inTask(script: string): Promise<string> {
    return succeeds(this.manager, ['exec', 'db.1', 'sh', '-ec', script])
  }

  /** Polls seldom, since many labs run at once. */
  async until<T>(what: string, attempt: () => Promise<T | null | undefined | false>): Promise<T> {
    let cause: unknown
    for (const endMs = clock.monotonic() + TIMEOUT_MS; clock.monotonic() < endMs; await clock.sleep(POLL_INTERVAL_MS)) {
      const value = await attempt().catch((e: unknown) => {
        cause = e
      })
      if (!value) continue
      this.log(what)
      return value
    }
    throw new Error(`timed out waiting until ${what}`, { cause })
  }

  untilVolume(what: string, holds: (volume: VolumeJson) => unknown): Promise<VolumeJson> {
    return this.until(what, async () => {
      const volume = await call<VolumeJson>(this.manager.socket, 'GET', '/shoal/volumes/data', { timeoutMs: 15_000 })
      if (!holds(volume)) throw new Error(JSON.stringify(volume))
      return volume
    })
  }

  async untilProblem(kind: string): Promise<void> {
    type Status = { Problems: { Kind: string; Cause: string }[] }
    const { Cause } = await this.until(`the status has ${kind}`, async () =>
      (await call<Status>(this.manager.socket, 'GET', '/shoal/status')).Problems.find((p) => p.Kind === kind),
    )
    this.log(Cause)
  }

  /** Waits until all nodes are ready, and the standby has a snapshot from after this call. */
  async untilHealthy(): Promise<VolumeJson> {
    const sinceMs = clock.monotonic()
    await this.until('all nodes are ready', async () =>
      (await nodes(this.manager)).every(
        (n) => n.Status.State === 'ready' && n.ManagerStatus?.Reachability !== 'unreachable',
      ),
    )
    return this.untilVolume(
      'the standby is up to date',
      ({ Standby }) =>
        Standby?.State === 'ready' &&
        Standby.Error === '' &&
        Standby.Armed === !this.options.isManual &&
        (Standby.AgeSeconds ?? Infinity) * 1000 < clock.monotonic() - sinceMs,
    )
  }

  /** The file systems of a host's copies. */
  mountsOf(host: LabHost): { readonly target: string; readonly source: string }[] {
    return mountTable().filter(({ type, target }) => type === 'btrfs' && target.startsWith(`${host.dataRoot}/`))
  }

  /** With direct I/O, a write that was never flushed would survive a lab's power failure. */
  disableDirectIo(host: LabHost): void {
    for (const { source } of this.mountsOf(host)) execFileSync('losetup', ['--direct-io=off', source])
  }
}
