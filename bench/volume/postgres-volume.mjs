import { chmodSync, mkdirSync, mkdtempSync, rmdirSync, rmSync } from 'node:fs'
import { basename, join, resolve } from 'node:path'
import { systemClock } from '../../build/src/common/index.js'
import { freezerHierarchy } from '../../build/src/runtime/freezer.js'
import { BatchedLayerTool } from '../../build/src/runtime/snapshot/batched-layer-tool.js'
import { VolumeImage } from '../../build/src/runtime/volume/volume-image.js'
import { until } from '../lib.mjs'
import { Postgres, shell } from './postgres.mjs'

const FREEZER = (await freezerHierarchy()).path
const tool = new BatchedLayerTool(resolve('build/native/shoal-layer'), systemClock)

/** PostgreSQL on the image of a sized volume, with a second image as its standby. */
export class PostgresVolume {
  /** For how long each snapshot has frozen the server. */
  pausesMs = []
  #snapshots = 0

  /** @param root the directory for both images, which it may have already */
  constructor(root) {
    this.root = resolve(root)
    this.cgroup = join(FREEZER, `shoal-bench-${process.pid}-${basename(this.root)}`)
    this.home = new VolumeImage(join(this.root, 'home'), tool)
    this.standby = new VolumeImage(join(this.root, 'standby'), tool)
    this.server = new Postgres({ root: this.root, data: join(this.home.data, 'pg'), cgroup: this.cgroup })
    for (const directory of [this.cgroup, this.home.directory, this.standby.directory])
      mkdirSync(directory, { recursive: true })
    chmodSync(this.root, 0o1777)
  }

  static temporary(parent) {
    return new PostgresVolume(mkdtempSync(join(parent, 'shoal-snapshots-')))
  }

  withWriters = (_device, snapshot) => this.freeze(snapshot)

  freeze(snapshot) {
    return snapshot([this.cgroup])
  }

  /** Starts the server with pgbench's tables, and sends the standby its first copy. */
  async start(scale) {
    for (const image of [this.home, this.standby]) await image.create(Math.ceil(4 + scale / 16) * 2 ** 30)
    await this.server.create(scale)
    await this.sendSnapshot({ freezes: false })
  }

  sh(script) {
    return shell(this.root, script)
  }

  async usedMiB() {
    await this.sh('btrfs filesystem sync home/fs; btrfs subvolume sync home/fs; btrfs filesystem sync home/fs')
    return Number(await this.sh('df -m --output=used home/fs | tail -1'))
  }

  async sendSnapshot({ freezes }) {
    const previous = this.#snapshots > 0 && `fs/snapshots/${this.#snapshots}`
    const next = `fs/snapshots/${++this.#snapshots}`
    const options = { isReadOnly: true, withWriters: this.withWriters }
    if (freezes) this.pausesMs.push(await this.home.snapshotTo(join(this.home.directory, next), options))
    else await this.sh(`btrfs subvolume snapshot -r home/fs/live home/${next}; btrfs subvolume list -o home/fs/live`)
    await this.sh(
      `btrfs send -q ${previous ? `-p home/${previous}` : ''} home/${next} | btrfs receive standby/fs/snapshots`,
    )
    await this.standby.flush()
    if (previous) await this.sh(`btrfs subvolume delete {home,standby}/${previous}`)
  }

  async unmount() {
    for (const image of [this.home, this.standby])
      for (const device of await image.unmount())
        await until(`${device} is removed`, 60, () => tool.run('loop-remove', ['--source', device]))
  }

  /** Stops the server and unmounts the images. Their files stay. */
  async close() {
    await this.server.stop()
    await this.unmount()
    rmdirSync(this.cgroup)
  }

  async remove() {
    await this.close()
    rmSync(this.root, { recursive: true })
  }
}
