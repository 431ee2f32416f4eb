import type { Logger } from '../common/log.js'
import type { CoreLogger } from './core/index.js'

/**
 * The logger for Raft's core. What the core reports as `info` is every vote, term and log position, so it is written at
 * debug level; the node logs changes of leader and membership itself. The core begins a line with this member's id in
 * hexadecimal, which is replaced by words.
 */
export function coreLogger(logger: Logger, raftId: number): CoreLogger {
  const own = `${raftId.toString(16)} `
  const worded = (text: string): string => (text.startsWith(own) ? `this manager ${text.slice(own.length)}` : text)
  return {
    debug: (text) => logger.debug(text),
    info: (text) => logger.debug(text),
    warn: (text) => logger.warn(worded(text)),
    error: (text) => logger.error(worded(text)),
  }
}
