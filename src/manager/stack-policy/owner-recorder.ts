import { type Node, VolumeOwner } from '#proto'
import { runInSlices, type Steps, type Timer } from '../../common/index.js'
import type { Loop, LoopModules } from '../feature/index.js'
import { WorkLoop } from '../objects/index.js'
import type { ReadView, StoreEvent, Transaction } from '../store/index.js'
import { mountsNamedVolume } from '../volume-model/index.js'
import { VolumeOwners } from './volume-owners.js'

/** How long changes are collected before all volumes are read, in ms. */
const RECORD_DELAY_MS = 250

/** Stores the owner of each volume, so that it outlasts the stack's services and labels. Only on the leader. */
export class OwnerRecorder implements Loop {
  readonly #loop: WorkLoop
  #timer: Timer | null = null

  constructor(private readonly modules: Pick<LoopModules, 'store' | 'clock' | 'logger'>) {
    this.#loop = new WorkLoop(() => this.#pass(), modules)
    this.#loop.follow(
      modules.store,
      () => this.#loop.kick(),
      ({ events }) => {
        if (this.#timer || !events.some(mayChangeOwners)) return
        this.#timer = modules.clock.after(RECORD_DELAY_MS, () => {
          this.#timer = null
          this.#loop.kick()
        })
      },
    )
  }

  stop(): Promise<void> {
    this.#timer?.cancel()
    return this.#loop.stop()
  }

  async #pass(): Promise<void> {
    const { store, clock } = this.modules
    const changes = await runInSlices(changedOwners(store.view()), { clock })
    if (changes.size === 0) return
    const errors = await store.batch(
      [...changes].map(
        ([name, stack]) =>
          (tx: Transaction) =>
            saveOwner(tx, name, stack),
      ),
    )
    for (const error of errors) if (error) throw error
  }
}

function mayChangeOwners({ kind, object, old }: StoreEvent): boolean {
  if (kind === 'service') return mountsNamedVolume(object.spec) || mountsNamedVolume(old?.spec ?? null)
  if (kind === 'node') return hasVolumes(object) || hasVolumes(old)
  return kind === 'volume' || kind === 'backupJob' || kind === 'backupTarget'
}

const hasVolumes = (node: Node | null): boolean => Boolean(node?.description?.volumes.length)

/** The owners that differ from the stored ones, by volume name. Null for a volume of which nothing is left. */
function* changedOwners(view: ReadView): Steps<Map<string, string | null>> {
  const owners = new VolumeOwners(view)
  const changes = new Map<string, string | null>()
  for (const name of owners.names()) {
    const stack = owners.exists(name) ? owners.ownerOf(name) : null
    if (stack !== (view.get('volumeOwner', name)?.stack ?? null)) changes.set(name, stack)
    yield
  }
  return changes
}

function saveOwner(tx: Transaction, name: string, stack: string | null): void {
  const stored = tx.get('volumeOwner', name)
  if (stack === null) {
    if (stored) tx.remove('volumeOwner', name)
  } else if (stored) tx.update('volumeOwner', { ...stored, stack })
  else tx.create('volumeOwner', VolumeOwner.create({ id: name, stack }))
}
