// What a failover loses, in the forecast and in the record of one. The dashboard's page imports this too.
import { goDuration } from '../duration.js'
import { listOf } from '../list-of.js'

/** The fields beside `MaxLossSeconds`. */
export interface LossJson {
  /** Set if the loss does not include the writes that were acknowledged through a domain. */
  readonly Lossless?: true
  /** The services that keep acknowledged writes in memory. The bound includes their delay, if that has a limit. */
  readonly MemoryStores?: readonly string[]
  /** Set if it has none. */
  readonly Unbounded?: true
}

/** Returns the clause that follows a bound on the loss, and names the stores; "" without any. */
export function memoryText({ MemoryStores = [], Unbounded }: LossJson, tense: 'present' | 'past'): string {
  if (MemoryStores.length === 0) return ''
  const keep = tense === 'past' ? 'kept' : MemoryStores.length > 1 ? 'keep' : 'keeps'
  const names = listOf(MemoryStores, 3)
  return Unbounded ? `, and all that ${names} ${keep} only in memory` : `, since ${names} ${keep} writes in memory`
}

/** Says what a failover has lost. */
export function pastLossText(loss: LossJson & { readonly MaxLossSeconds: number | null }): string {
  const bound = loss.MaxLossSeconds === null ? '' : `up to ${goDuration(Math.ceil(loss.MaxLossSeconds) * 1e9)} of `
  if (loss.Lossless)
    return `no write that was acknowledged through a domain was lost, but ${bound}other writes may be missing`
  if (bound) return `${bound}writes were lost${memoryText(loss, 'past')}`
  return `the writes after the standby's last snapshot were lost${memoryText({ ...loss, Unbounded: true }, 'past')}`
}
