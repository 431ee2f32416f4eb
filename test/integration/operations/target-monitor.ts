import { Mutex } from '../../../src/common/mutex.js'
import type { Observations, StoredBackup, Volume } from './observations.js'
import { filesOf, RepositoryCopy, repositoryDir, type Snapshot } from './repository-copy.js'
import type { Site } from './site.js'
import type { Timeline } from './timeline.js'

/** Records which backups the target has and which of them restore, without asking the cluster. */
export class TargetMonitor {
  readonly #checks = new Mutex()
  readonly #snapshotFiles = new Map<Volume, string>()

  constructor(
    private readonly modules: { readonly site: Site; readonly observations: Observations; readonly timeline: Timeline },
  ) {}

  /** Records the repository as it is at the call, if backups were added or removed, or with `force`. */
  async record(volume: Volume, { force = false } = {}): Promise<void> {
    const { site } = this.modules
    const files = JSON.stringify(filesOf(repositoryDir(site, volume), 'snapshots'))
    if (!force && files === (this.#snapshotFiles.get(volume) ?? '[]')) return
    this.#snapshotFiles.set(volume, files)
    const copy = new RepositoryCopy(site, volume)
    await this.#checks.run(() => this.#check(copy, force)).finally(() => copy.remove())
  }

  async #check(copy: RepositoryCopy, force: boolean): Promise<void> {
    const { observations, timeline } = this.modules
    const { volume, atMs } = copy
    const snapshots = await copy.snapshots()
    const known = observations.repositories.findLast((state) => state.volume === volume)?.backups ?? []
    if (!force && snapshots.map(({ id }) => id).join() === known.map(({ id }) => id).join()) return
    const isIntact = await copy.isIntact()
    const backups: StoredBackup[] = []
    for (const snapshot of snapshots)
      backups.push({ ...snapshot, error: isIntact ? null : await errorOf(copy, snapshot) })
    observations.repositories.push({ volume, atMs, backups })
    const names = backups.map((b) => `${b.id.slice(0, 8)}${b.isManual ? ' manual' : ''}${b.error ? ' damaged' : ''}`)
    timeline.add(`  backups of ${volume} on the target: ${names.join(', ')}`)
  }
}

const errorOf = (copy: RepositoryCopy, snapshot: Snapshot): Promise<string | null> =>
  copy.restore(snapshot, async () => null).catch((e: Error) => e.message)
