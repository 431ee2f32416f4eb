import type { Clock, Logger, Timer } from '../../common/index.js'
import type { TableModel } from '../firewall/table-model.js'
import type { TableWriter } from '../firewall/table-writer.js'
import { isV6 } from '../ip.js'
import { hasErrno } from '../native.js'
import { REMOVED_SET, REMOVED_TTL_MS, removedSetCommands } from './container-table.js'

/** The chain that resets connections to removed tasks. */
export const RESET_CHAIN = 'outf'

type TableName = Pick<TableModel, 'family' | 'name'>

/**
 * Makes the tables of containers and of the host reset connections to removed tasks. Every outgoing packet passes that
 * rule, so it exists only while there are such addresses.
 */
export class ResetRules {
  /** For tables with the rule: removes it. */
  readonly #expiryTimers = new Map<TableWriter, Timer>()

  /** `rule`: the rule for a table, if not the one for containers. */
  constructor(
    private readonly deps: { readonly clock: Pick<Clock, 'after'>; readonly log: Logger },
    private readonly rule = (table: TableName): string =>
      `${table.family} daddr @${REMOVED_SET} meta l4proto tcp reject with tcp reset`,
  ) {}

  /** Writes a table, in one transaction with the addresses that have lost their endpoint, or have one again. */
  write(writer: TableWriter, table: TableModel, removed: readonly string[], added: readonly string[]): Promise<void> {
    const commands = removedSetCommands(table, removed, added)
    if (!removed.some((a) => isV6(a) === (table.family === 'ip6'))) return writer.write(table, commands)
    this.forget(writer)
    this.#expiryTimers.set(
      writer,
      this.deps.clock.after(REMOVED_TTL_MS, () => void this.#removeRule(writer, table)),
    )
    if (writer.additions.length > 0) return writer.write(table, commands)
    writer.additions = [...emptyChain(table), `add rule ${chainOf(table)} ${this.rule(table)}`]
    return writer.write(table, [...commands, ...writer.additions])
  }

  /** To be called when the container has exited. */
  forget(writer: TableWriter): void {
    this.#expiryTimers.get(writer)?.cancel()
    this.#expiryTimers.delete(writer)
  }

  /** The rules stay until the next daemon rewrites the tables. */
  stop(): void {
    for (const writer of [...this.#expiryTimers.keys()]) this.forget(writer)
  }

  async #removeRule(writer: TableWriter, table: TableName): Promise<void> {
    this.#expiryTimers.delete(writer)
    writer.additions = []
    try {
      await writer.run([...emptyChain(table), `delete chain ${chainOf(table)}`])
    } catch (e) {
      // These errors mean that the container has exited.
      if (!hasErrno(e, 'ENOENT', 'EINVAL'))
        this.deps.log.warn('failed to remove the reset rule for removed tasks', { error: String(e) })
    }
  }
}

const chainOf = ({ family, name }: TableName): string => `${family} ${name} ${RESET_CHAIN}`

/** These succeed whether or not the chain exists. */
const emptyChain = (table: TableName): string[] => [
  `add chain ${chainOf(table)} { type filter hook output priority filter; policy accept; }`,
  `flush chain ${chainOf(table)}`,
]
