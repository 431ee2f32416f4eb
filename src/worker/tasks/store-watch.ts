// Follows the persistence settings of a running task's data stores, which their configuration files can change.
import type { StoreSettings } from '#proto'
import type { Clock } from '../../common/index.js'

/** The pauses after the first readings, in ms. A script may start a server late, or write its files first. */
const FIRST_PAUSES_MS = [2_000, 5_000, 15_000, 40_000, 240_000]
/** The pause between the later readings of a task that has a data store, in ms. */
const INTERVAL_MS = 30_000

export interface StoreWatch {
  readonly clock: Clock
  readonly signal: AbortSignal
  /** What was last reported. */
  readonly reported: () => readonly StoreSettings[]
  readonly read: () => Promise<StoreSettings[] | null>
  readonly onChange: (stores: StoreSettings[]) => void
}

const keyOf = (stores: readonly StoreSettings[]): string =>
  JSON.stringify(stores.map(({ persistence, maxDelayMs, directory }) => [persistence, maxDelayMs, directory]))

export const isSameStores = (a: readonly StoreSettings[], b: readonly StoreSettings[]): boolean => keyOf(a) === keyOf(b)

/** Runs until it is aborted, or until it is clear that the task has no data store. */
export async function watchStores({ clock, signal, reported, read, onChange }: StoreWatch): Promise<void> {
  for (let count = 0; ; count++) {
    // A container that is paused or stopping cannot be read, and a server that stops has had its settings until then.
    const stores = await read().catch(() => [])
    signal.throwIfAborted()
    if (stores === null) return
    if (stores.length > 0 && !isSameStores(stores, reported())) onChange(stores)
    const pauseMs = Math.min(FIRST_PAUSES_MS[count] ?? Infinity, reported().length > 0 ? INTERVAL_MS : Infinity)
    if (pauseMs === Infinity) return
    await clock.sleep(pauseMs, signal)
  }
}
