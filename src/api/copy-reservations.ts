// Keeps a prune and an adoption from choosing the same retired copy. The leader knows a node's copies only from its reports.
import { CopyState } from '#proto'
import { type Clock, conflict } from '../common/index.js'
import type { ClusterVolume } from '../manager/index.js'
import type { InactiveCopy } from '../runtime/index.js'

/** How long a node keeps reserved copies, which is enough for it to hear of the adoption. In ms. */
const RESERVATION_MS = 120_000
/** How long an adoption waits for the report of a removal, and how often it looks, in ms. */
const REPORT_TIMEOUT_MS = 5000
const REPORT_POLL_MS = 100

/** A node's retired copies that are being removed, and those that may be adopted. */
export class CopyReservations {
  readonly #removing = new Set<string>()
  /** By volume name. */
  readonly #reserved = new Map<string, { readonly ids: readonly string[]; readonly untilMs: number }>()

  constructor(private readonly clock: Pick<Clock, 'monotonic'>) {}

  /** Replaces the volume's reservation. Returns the IDs that it has. */
  reserve(name: string, copies: readonly InactiveCopy[]): string[] {
    const ids = copies.flatMap(({ id }) => (this.#removing.has(id) ? [] : id))
    this.#reserved.set(name, { ids, untilMs: this.clock.monotonic() + RESERVATION_MS })
    return ids
  }

  /** @throws conflict `copyInUse` if the copy is reserved */
  async remove(id: string, run: () => Promise<void>): Promise<void> {
    for (const [name, { ids, untilMs }] of this.#reserved) {
      if (untilMs < this.clock.monotonic()) this.#reserved.delete(name)
      else if (ids.includes(id)) throw conflict('copyInUse', 'it is being adopted')
    }
    this.#removing.add(id)
    await run().finally(() => this.#removing.delete(id))
  }
}

export interface AdoptionModules {
  readonly clock: Pick<Clock, 'sleep'>
  readonly list: () => Promise<readonly ClusterVolume[]>
  /** Has the node reserve the volume's retired copies, or only that one; none for "". Null if the node does not answer. */
  readonly reserve: (id?: string) => Promise<readonly string[] | null>
  readonly adopt: () => Promise<unknown>
}

/** Adopts a retired copy of a node, which keeps it meanwhile. @throws conflict `copyBeingRemoved`, and what `adopt` does */
export async function adoptReserved(
  name: string,
  nodeId: string,
  { clock, list, reserve, adopt }: AdoptionModules,
): Promise<void> {
  const ids = await reserve()
  if (ids === null) return void (await adopt())
  const listed = async (): Promise<ClusterVolume | undefined> => (await list()).find((volume) => volume.name === name)
  const isRemoved = ({ node, copy }: ClusterVolume['copies'][number]): boolean =>
    node.id === nodeId && copy.state === CopyState.COPY_RETIRED && !ids.includes(copy.id)
  try {
    for (let waitedMs = 0; (await listed())?.copies.some(isRemoved); waitedMs += REPORT_POLL_MS) {
      if (waitedMs >= REPORT_TIMEOUT_MS)
        throw conflict('copyBeingRemoved', `the retired copies of volume ${name} are changing: try again`)
      await clock.sleep(REPORT_POLL_MS)
    }
    await adopt()
  } finally {
    // An adoption that has failed may be committed all the same. Without a leader, the reservation expires.
    await listed().then(
      (volume) => reserve(volume?.volume?.copyId ?? ''),
      () => {},
    )
  }
}
