import assert from 'node:assert/strict'
import { randomInt } from 'node:crypto'
import { clock, type LabHost } from '../support.js'
import { checkLoss, checkSingleWriter, longestGapMs, mostMissedInARow } from './checks.js'
import type { Cluster, VolumeJson } from './cluster.js'
import type { Writers } from './writers.js'

const SNAPSHOT_INTERVAL_MS = 10_000
/** More failed requests in a row are an interruption. They are counted, not timed, since a busy machine delays the clients too. */
const MISSED_MAX = 2
const FENCED_WITHIN_MS = 15_000

/** In seconds. `loss` and `bound` only after a failover. */
export type Figures = { readonly downtime: number; readonly loss?: number; readonly bound?: number }

/** One fault and the recovery from it. The hosts are named by their roles at its start. */
export class Round {
  readonly home: LabHost
  readonly standby: LabHost
  readonly third: LabHost
  readonly #beganMs = clock.monotonic()
  readonly #lastIdBefore: number
  /** What the scenario has caused. */
  #outcome: 'stayed' | 'moved' | 'failed over' = 'stayed'

  private constructor(
    readonly cluster: Cluster,
    private readonly writers: Writers,
    private readonly before: VolumeJson,
  ) {
    this.#lastIdBefore = writers.lastId
    this.home = cluster.lab.host(before.Home!.Hostname)
    this.standby = cluster.lab.host(before.Standby!.Hostname)
    this.third = cluster.lab.plan.hosts.find((host) => host !== this.home && host !== this.standby)!
  }

  /** Resolves at a random time between two snapshots. */
  static async begin(cluster: Cluster, writers: Writers): Promise<Round> {
    if (writers.acknowledged.length === 0) {
      await untilServed(cluster, writers, cluster.lab.plan.hosts)
      await cluster.untilHealthy()
    }
    const volume = await cluster.untilVolume('the volume has a standby', ({ Standby }) => Standby)
    for (const host of cluster.lab.plan.hosts) cluster.disableDirectIo(host)
    await clock.sleep(randomInt(SNAPSHOT_INTERVAL_MS))
    cluster.log(`a round begins: the home is ${volume.Home!.Hostname}, the standby ${volume.Standby!.Hostname}`)
    return new Round(cluster, writers, volume)
  }

  async powerOff(...hosts: LabHost[]): Promise<void> {
    await Promise.all(hosts.map((host) => this.cluster.lab.kill(host)))
    this.cluster.log(`powered off ${hosts.map((host) => host.name).join(', ')}`)
  }

  untilServed(...clients: LabHost[]): Promise<void> {
    return untilServed(this.cluster, this.writers, clients)
  }

  async untilDisarmed(): Promise<void> {
    await this.cluster.untilVolume('the volume is disarmed', (volume) => !volume.Standby?.Armed)
  }

  /** Waits until the round has lasted this long. These clients must have been served throughout. */
  async expectService(seconds: number, clients = this.cluster.lab.plan.hosts): Promise<void> {
    await clock.sleep(Math.max(0, this.#beganMs + seconds * 1000 - clock.monotonic()))
    const { writers } = this
    const ids = Array.from({ length: writers.lastId - this.#lastIdBefore }, (_, i) => this.#lastIdBefore + i + 1)
    await this.untilServed(...clients)
    for (const { name } of clients) {
      const missed = mostMissedInARow(
        ids.filter((id) => writers.clientOf(id) === name),
        writers.acknowledged,
      )
      assert.ok(missed <= MISSED_MAX, `${missed} requests in a row of the client on ${name} have failed`)
    }
  }

  /** Waits this long. Once a lease has had the time to expire, nobody may be served. */
  async expectNoService(seconds: number): Promise<void> {
    const sinceMs = clock.monotonic()
    await clock.sleep(seconds * 1000)
    const { node, sentMs } = this.writers.acknowledged.at(-1)!
    assert.ok(sentMs - sinceMs <= FENCED_WITHIN_MS, `${node} answered after ${Math.round(sentMs - sinceMs)} ms`)
  }

  async expectFailover({ isAutomatic } = { isAutomatic: true }): Promise<void> {
    this.#outcome = 'failed over'
    await this.cluster.until(
      'the standby answers',
      async () => this.writers.acknowledged.at(-1)!.node !== this.home.name,
    )
    const { LastFailover } = await this.cluster.untilVolume('it has failed over', (v) => this.#hasFailedOver(v))
    const { From, To, Automatic, MaxLossSeconds } = LastFailover!
    assert.deepEqual([From, To, Automatic], [this.home.name, this.standby.name, isAutomatic])
    if (isAutomatic) assert.ok((MaxLossSeconds ?? Infinity) <= 60, `the bound of ${MaxLossSeconds} s exceeds the label`)
  }

  async failOver(): Promise<void> {
    await this.cluster.shoal('volume failover --force data')
    await this.expectFailover({ isAutomatic: false })
  }

  async move(): Promise<void> {
    this.#outcome = 'moved'
    await this.cluster.shoal(`volume move data ${this.standby.name}`)
  }

  /** Ends the faults that the lab knows of, and checks the data. */
  async finish(): Promise<Figures> {
    const { cluster, writers, home, standby } = this
    const { lab } = cluster
    await lab.heal()
    await Promise.all(lab.record.poweredOff.map((name) => lab.start(lab.host(name))))
    cluster.faulty = null
    await this.untilServed(...lab.plan.hosts)
    const after = await cluster.untilHealthy()
    for (const host of lab.plan.hosts) assert.ok(lab.isUp(host), `the daemon of ${host.name} has exited`)
    assert.equal(this.#hasFailedOver(after), this.#outcome === 'failed over', 'an unexpected failover')
    const failover = this.#hasFailedOver(after) ? await this.#finishFailover(after) : null

    const all = [...writers.acknowledged]
    const downtime = longestGapMs(all, { fromMs: this.#beganMs, toMs: clock.monotonic() }) / 1000
    checkSingleWriter(all, this.#outcome === 'stayed' ? [home.name] : [home.name, standby.name])
    let lossMs = 0
    for (const store of cluster.stores) {
      const rows = await cluster.inTask(`/stores/${store} check >&2; /stores/${store} list`)
      lossMs = Math.max(lossMs, checkLoss(all, new Set(rows.split('\n').map(Number)), failover))
    }
    // The next round checks the new home's rows again.
    if (this.#outcome !== 'stayed') writers.acknowledged.splice(0, all.filter((a) => a.node === home.name).length)
    return { downtime, ...(failover && { loss: lossMs / 1000, bound: failover.maxLossMs / 1000 }) }
  }

  async #finishFailover({ LastFailover }: VolumeJson): Promise<{ from: string; maxLossMs: number }> {
    const { cluster, home } = this
    await cluster.untilVolume('the old copy is retired', ({ Copies }) =>
      Copies.some((copy) => copy.Hostname === home.name && copy.State === 'retired'),
    )
    await cluster.until('the failover is alerted', async () =>
      cluster.webhook
        .requests('/alerts')
        .filter(({ atMs }) => atMs >= Date.parse(LastFailover!.Time))
        .flatMap(({ body }) => (JSON.parse(body) as { alerts: { kind: string; status: string }[] }).alerts)
        .some(({ kind, status }) => kind === 'volume_failed_over' && status === 'firing'),
    )
    await cluster.shoal('volume prune --retired --force')
    return { from: home.name, maxLossMs: (LastFailover!.MaxLossSeconds ?? Infinity) * 1000 }
  }

  #hasFailedOver(volume: VolumeJson): boolean {
    return volume.LastFailover?.Time !== this.before.LastFailover?.Time
  }
}

async function untilServed(cluster: Cluster, writers: Writers, clients: readonly LabHost[]): Promise<void> {
  const [sinceMs, names] = [clock.monotonic(), clients.map((host) => host.name)]
  await cluster.until(`the clients on ${names.join(', ')} are served`, async () =>
    names.every((name) => writers.acknowledged.some((a) => a.client === name && a.sentMs > sinceMs)),
  )
}
