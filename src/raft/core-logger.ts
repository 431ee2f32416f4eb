import type { Logger } from '../common/log.js'
import type { CoreLogger, RaftId } from './core/index.js'

/** A word that may be a member's id. Ids are random numbers of 53 bits, so they are longer than terms and indexes. */
const ID = /\b[0-9a-f]{8,16}\b/g

/** What the log needs to know of the members. */
export interface MemberNames {
  readonly own: RaftId
  /** Whether the id is or was that of a member. */
  readonly isKnown: (id: RaftId) => boolean
  readonly hostnameOf: (id: RaftId) => string | undefined
}

/**
 * The logger for Raft's core. What the core reports as `info` is every vote, term and log position, so it is written at
 * debug level; the node logs changes of leader and membership itself. The core writes ids as etcd does, in hexadecimal
 * and in lists in decimal. They are replaced by host names, or else by the decimal id that the API and other lines have.
 */
export function coreLogger(logger: Logger, { own, isKnown, hostnameOf }: MemberNames): CoreLogger {
  const named = (text: string): string =>
    text.replace(ID, (word) => {
      const id = [Number.parseInt(word, 16), /^\d+$/.test(word) ? Number(word) : 0].find((n) => n === own || isKnown(n))
      return id === undefined ? word : hostnameOf(id) || String(id)
    })
  const start = `${own.toString(16)} `
  const worded = (text: string): string =>
    named(text.startsWith(start) ? `this manager ${text.slice(start.length)}` : text)
  return {
    debug: (text) => logger.debug(named(text)),
    info: (text) => logger.debug(named(text)),
    warn: (text) => logger.warn(worded(text)),
    error: (text) => logger.error(worded(text)),
  }
}
