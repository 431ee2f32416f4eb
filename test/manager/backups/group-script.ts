// The stack shop on the simulated cluster. Each of its services has one volume of the same name.

import { type BackupSnapshot, MoveVolumeRequest, Placement } from '#proto'
import { findVolume, volumeObject } from '../../../src/manager/volume-model/lookup.js'
import { createService, serviceSpec, updateService } from '../../simulation/cluster/commands.js'
import type { Inode } from '../../simulation/cluster/model/file-system.js'
import { appendWrite, writesIn } from '../../simulation/cluster/model/writes.js'
import { type BackupScript, MINUTE } from './script.js'

export const [DB, FILES, QUEUE, GROUP] = ['shop_db', 'shop_files', 'shop_queue', 'shop_data.group']
export const PLAIN = { 'shoal.backup': '0 3 * * *' }
export const GROUPED = { ...PLAIN, 'shoal.group': 'data' }

export class Shop {
  constructor(readonly c: BackupScript) {}

  /** With a target. The nth volume has the data [n]. */
  static async create(c: BackupScript, labels: Record<string, string> = GROUPED): Promise<Shop & { key: string }> {
    const key = await c.addTarget()
    const shop = new Shop(c)
    await shop.deploy([DB, FILES], labels, ['node.hostname!=m1'])
    shop.write({ [DB]: 1, [FILES]: 2 })
    return Object.assign(shop, { key })
  }

  async deploy(names: string[], volumeLabels: Record<string, string>, constraints = ['node.hostname!=m1']) {
    const { sim } = this.c
    for (const name of names) {
      const options = { volumes: [name], volumeLabels, task: { placement: Placement.create({ constraints }) } }
      if (sim.service(name)) await updateService(sim, name, () => serviceSpec(name, options))
      else await createService(sim, name, options)
    }
    await this.idle()
  }

  async idle(): Promise<void> {
    const { sim } = this.c
    const isIdle = () =>
      sim
        .view()
        .list('volume')
        .every((volume) => !volume.move) &&
      sim
        .view()
        .list('backupJob')
        .every((job) => job.runs.every((run) => run.ended))
    await this.c.settle()
    await sim.until('moves and runs have ended', isIdle, 5 * MINUTE)
    await sim.clock.sleep(15_000)
    await this.c.settle()
  }

  /** Deploys the labels, and moves the volume as they ask. */
  async convert(names: string[], labels: Record<string, string> = GROUPED): Promise<void> {
    await this.deploy(names, labels)
    await this.c.features.volumes.move(MoveVolumeRequest.create({ name: names[0]!, nodeId: 'w1' }))
    await this.idle()
  }

  async backUp(...volumes: string[]): Promise<string[]> {
    const { runs } = await this.c.backUp({ volumes })
    await this.idle()
    return runs.map(({ jobId }) => jobId)
  }

  /** Returns the warnings. */
  async restore(request: Parameters<BackupScript['restore']>[0]): Promise<readonly string[]> {
    const { runs, warnings } = await this.c.restore(request)
    await this.idle()
    const { error } = this.c.runs(runs[0]!.jobId).at(-1)!
    if (error) throw new Error(error)
    return warnings
  }

  async list(volume: string): Promise<readonly BackupSnapshot[]> {
    return (await this.c.backups.list({ volume, target: '' })).listings[0]!.snapshots
  }

  #files(name: string): Inode | null | undefined {
    const { sim } = this.c
    const home = sim.host(findVolume(sim.view(), name)?.homeHostname ?? '')
    return home?.disk.resolve(name)?.data
  }

  write(data: Record<string, number>): void {
    for (const [name, value] of Object.entries(data)) appendWrite(this.#files(name), value)
  }

  read = (...names: string[]) =>
    (names.length > 0 ? names : [DB, FILES]).map((name) =>
      this.#files(name) ? writesIn(this.#files(name)) : undefined,
    )
  groupOf = (name: string) => volumeObject(this.c.sim.view(), name)?.group
  job = (name: string) => this.c.sim.view().get('backupJob', `volume/${name}`)
}
