import { execFile } from 'node:child_process'
import { chmodSync, mkdirSync, mkdtempSync, readdirSync, rmdirSync, rmSync } from 'node:fs'
import { basename, join, resolve } from 'node:path'
import { promisify } from 'node:util'
import { freezerHierarchy } from '../../build/src/runtime/freezer.js'
import { LayerTool } from '../../build/src/runtime/snapshot/layer-tool.js'
import { VolumeImage } from '../../build/src/runtime/volume/volume-image.js'

const PROGRAMS = `/usr/lib/postgresql/${readdirSync('/usr/lib/postgresql').at(-1)}/bin`
const FREEZER = (await freezerHierarchy()).path
const tool = new LayerTool(resolve('build/native/shoal-layer'))

const asPostgres = (command) => `setpriv --reuid postgres --regid postgres --clear-groups ${PROGRAMS}/${command}`

/** PostgreSQL on the image of a sized volume, with a second image as its standby. */
export class PostgresVolume {
  /** For how long each snapshot has frozen the server. */
  pausesMs = []
  #snapshots = 0
  #isRunning = false

  constructor(parent) {
    this.root = mkdtempSync(join(parent, 'shoal-snapshots-'))
    chmodSync(this.root, 0o1777)
    this.cgroup = join(FREEZER, basename(this.root))
    this.home = new VolumeImage(join(this.root, 'home'), tool)
    this.standby = new VolumeImage(join(this.root, 'standby'), tool)
    this.data = join(this.home.data, 'pg')
    for (const directory of [this.cgroup, this.home.directory, this.standby.directory]) mkdirSync(directory)
  }

  withWriters = (_device, snapshot) => snapshot([this.cgroup])

  /** Starts the server with pgbench's tables, and sends the standby its first copy. */
  async start(scale) {
    for (const image of [this.home, this.standby]) await image.create(Math.ceil(4 + scale / 16) * 2 ** 30)
    await this.sh(`install -d -o postgres -m 700 ${this.data}; ${asPostgres(`initdb -N ${this.data}`)}
      echo $$ >${this.cgroup}/cgroup.procs
      ${asPostgres(`pg_ctl -w -D ${this.data} -l postgres.log -o '-c listen_addresses= -k ${this.root}' start`)}`)
    this.#isRunning = true
    await this.pgbench(`-q -i -s ${scale}`)
    await this.sendSnapshot({ freezes: false })
  }

  async sh(script) {
    return (await promisify(execFile)('bash', ['-euo', 'pipefail', '-c', script], { cwd: this.root })).stdout
  }

  pgbench(flags) {
    return this.sh(asPostgres(`pgbench -h ${this.root} ${flags} postgres`))
  }

  /** Returns the transactions a second of four clients. */
  async rate(seconds) {
    return Number(/^tps = (\d+)/m.exec(await this.pgbench(`-n -c 4 -T ${seconds}`))[1])
  }

  checkpoint() {
    return this.sh(asPostgres(`psql -X -h ${this.root} -c checkpoint postgres`))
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

  stop() {
    this.#isRunning = false
    return this.sh(asPostgres(`pg_ctl -D ${this.data} -m immediate stop`))
  }

  async remove() {
    if (this.#isRunning) await this.stop()
    const devices = (await Promise.all([this.home, this.standby].map((image) => image.unmount()))).flat()
    rmSync(this.root, { recursive: true })
    for (const device of devices) await tool.run('loop-remove', ['--source', device])
    rmdirSync(this.cgroup)
  }
}
