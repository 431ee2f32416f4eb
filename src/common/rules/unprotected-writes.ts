// Describes the acknowledged writes that barriers do not cover, as those that a data store keeps in memory. Pure.
import type { Persistence, StoreSettings } from './store-settings.js'

/** Why a data store's files can lack what it has acknowledged. */
export interface DelayedWrites {
  /** It follows the name of the service. */
  readonly cause: string
  readonly remedy: string
  /** For how long the files can lack a write, in ms; null if there is no limit. */
  readonly maxDelayMs: number | null
}

const APPEND_ONLY = 'add "--appendonly yes --appendfsync always" to its command'
const OR_CACHE = 'If it is only a cache, give it --save "" and no append-only file instead'

const TEXTS: Readonly<Partial<Record<Persistence, Omit<DelayedWrites, 'maxDelayMs'>>>> = {
  'redis-save-points': {
    cause: 'has no append-only file',
    remedy: `${APPEND_ONLY}. If it has data, first run "CONFIG SET appendonly yes" in it and wait for the rewrite, or it starts empty. ${OR_CACHE}`,
  },
  'redis-everysec': {
    cause: 'has appendfsync everysec, which postpones writes during an fsync',
    remedy: 'add "--appendfsync always" to its command',
  },
  'redis-unknown': {
    cause: 'has persistence settings that Shoal has not read',
    remedy: `unless a file that its node can read has them, ${APPEND_ONLY}`,
  },
  'postgres-asynchronous': {
    cause: 'has synchronous_commit=off',
    remedy: 'remove that setting if its last commits matter',
  },
  'innodb-delayed': {
    cause: 'has innodb_flush_log_at_trx_commit=0',
    remedy: 'set that to 1 or 2 if its last commits matter',
  },
  'mongodb-standalone': {
    cause: 'is a standalone MongoDB, which acknowledges writes before its journal has them',
    remedy: 'run it as a replica set of one member if its last writes matter',
  },
}

/** Whether the store is a Redis, and no cache. */
export const needsVolume = ({ persistence }: StoreSettings): boolean =>
  persistence.startsWith('redis-') && persistence !== 'redis-cache'

/** Of such a Redis whose files are in no volume. */
export const WITHOUT_VOLUME: DelayedWrites = {
  cause: 'keeps its data in no volume',
  remedy: `mount a volume at its directory, and ${APPEND_ONLY}. ${OR_CACHE}`,
  maxDelayMs: null,
}

/** Returns null if the store writes each change to its files before it answers, or is a cache. */
export function delayedWrites({ persistence, maxDelayMs }: StoreSettings): DelayedWrites | null {
  const texts = Object.hasOwn(TEXTS, persistence) && TEXTS[persistence as Persistence]
  return texts ? { ...texts, maxDelayMs } : null
}

/** Returns a clause for the writes through the ports of a service that other machines can reach, if it has any. */
export const portWrites = (name: string, ports: readonly (number | string)[]): string[] =>
  ports.length > 0 ? [`writes through the published port ${ports.join(', ')} of ${name}`] : []
