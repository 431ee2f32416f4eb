/**
 * Up to this many backends, each has a slot of its own. With more, the number of slots is a power of two that keeps the
 * spread nearly even.
 */
const EXACT_SLOTS = 64
/** The minimum number of slots of a service with client affinity. */
const MIN_AFFINITY_SLOTS = 256
/** The same on all nodes, so that all of them send a client to the same backend. */
const HASH_SEED = '0x5e0a1'

/** The backends of a service as map entries. Each connection selects a slot, which maps to its backend. */
export interface Slots {
  /** The chain that selects a slot, shared by all services with as many slots. Empty if there is no backend. */
  readonly chain: string
  readonly backends: readonly string[]
}

/**
 * Over how many slots `n` backends are spread. With more than 64, no backend has over a quarter more slots than
 * another.
 */
export function slotsFor(n: number): number {
  if (n <= EXACT_SLOTS) return n
  let slots = 4 * EXACT_SLOTS
  while (slots < 4 * n) slots *= 2
  return slots
}

/**
 * With `affinity`, the slot depends on the client's address, and each slot chooses its backend by itself (rendezvous
 * hashing). So a backend that comes or goes takes or leaves only its share of the clients. Pure.
 */
export function slotsOf(backends: readonly string[], affinity = false): Slots {
  if (backends.length === 0) return { chain: '', backends: [] }
  if (!affinity) {
    const count = slotsFor(backends.length)
    return { chain: `lb${count}`, backends: Array.from({ length: count }, (_, i) => backends[i % backends.length]!) }
  }
  const count = Math.max(MIN_AFFINITY_SLOTS, slotsFor(backends.length))
  return { chain: `keep${count}`, backends: Array.from({ length: count }, (_, i) => rendezvousWinner(backends, i)) }
}

function rendezvousWinner(backends: readonly string[], slot: number): string {
  let best = ''
  let most = -1
  for (const b of backends) {
    const weight = hash(`${b} ${slot}`)
    if (weight > most) {
      most = weight
      best = b
    }
  }
  return best
}

/** FNV-1a, with its bits mixed once more, so that texts that differ in one digit do not rank alike. */
function hash(text: string): number {
  let h = 0x811c9dc5
  for (let i = 0; i < text.length; i++) h = Math.imul(h ^ text.charCodeAt(i), 0x01000193)
  h = Math.imul(h ^ (h >>> 16), 0x85ebca6b)
  h = Math.imul(h ^ (h >>> 13), 0xc2b2ae35)
  return (h ^ (h >>> 16)) >>> 0
}

/** Whether this is the name of a chain that selects a slot. */
export const isSlotChain = (chain: string): boolean => /^(lb|keep)\d+$/.test(chain)

/** Affinity chains are numbered from here, above those that select at random. */
const AFFINITY_CHAIN_BASE = 0x1000000

/** The number that maps a service's virtual IP to the chain. */
export const slotChainNumber = (chain: string): number =>
  Number(chain.replace(/^\D+/, '')) + (chain.startsWith('keep') ? AFFINITY_CHAIN_BASE : 0)

/** The statement that selects a slot, for the chain of that name. `offset`: the first mark. */
export function slotStatement(chain: string, family: 'ip' | 'ip6', offset = 0): string {
  const count = chain.replace(/^\D+/, '')
  const by = chain.startsWith('keep') ? `jhash ${family} saddr` : 'numgen random'
  const seed = chain.startsWith('keep') ? ` seed ${HASH_SEED}` : ''
  return `meta mark set ${by} mod ${count}${seed}${offset === 0 ? '' : ` offset ${offset}`}`
}
