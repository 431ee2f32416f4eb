import type { Logger } from '../../common/index.js'
import type { NetNative } from '../native.js'
import { sendCommands } from './batch-sender.js'
import { deleteTable, isBase, renderDifference, renderGuards, renderReplace, type TableModel } from './table-model.js'
import { TableReader } from './table-reader.js'

/**
 * For each model, the one that replaced it and the commands between them. Such models share the elements of their sets,
 * which are always those of the last one, so they cannot be compared.
 */
const successors = new WeakMap<TableModel, { readonly to: TableModel; readonly text: string }>()

/**
 * Records that `to` replaced `from` and has taken over and changed its sets. `text` has the commands for the change.
 */
export function recordSuccessor(from: TableModel, to: TableModel, text: string): void {
  if (from !== to) successors.set(from, { to, text })
}

/** The last model that replaced `from`, directly or not, and the commands that produce it. It stops at `end`. */
function latestSuccessor(
  from: TableModel,
  end: TableModel | null,
): { readonly model: TableModel; readonly text: string } {
  let [model, text] = [from, '']
  for (let next = successors.get(model); next && model !== end; next = successors.get(model)) {
    text += next.text
    model = next.to
  }
  return { model, text }
}

/** Many namespaces change from one model to the next together, so the result of each comparison is kept. */
const compared = new WeakMap<TableModel, WeakMap<TableModel, { readonly text: string | null }>>()

function differenceOf(from: TableModel, to: TableModel): string | null {
  const { model, text } = latestSuccessor(from, to)
  if (model === to) return text
  const rest = comparedOnce(model, to)
  return rest === null ? null : text + rest
}

function comparedOnce(from: TableModel, to: TableModel): string | null {
  const known = compared.getOrInsertComputed(from, () => new WeakMap())
  const entry = known.getOrInsertComputed(to, () => ({ text: renderDifference(from, to) }))
  return entry.text
}

/**
 * Caches a model's text for one event loop iteration: after a daemon restart, many namespaces start with the same one.
 */
const renderCache = new Map<TableModel, string>()

function renderCached(model: TableModel): string {
  let text = renderCache.get(model)
  if (text === undefined) {
    text = renderReplace(model)
    renderCache.set(model, text)
    setImmediate(() => renderCache.delete(model))
  }
  return text
}

const lines = (commands: readonly string[]): string => (commands.length === 0 ? '' : `${commands.join('\n')}\n`)

/**
 * Keeps one table of one namespace as its owner wants it. Changes that arrive during a transaction go into the next one
 * together. `write` resolves when the kernel has that state or a later one.
 */
export class TableWriter {
  #applied: TableModel | null = null
  #wanted: TableModel | null = null
  /** Whether the table may have been changed by others, so that it must be written whole. */
  #needsRewrite = false
  #commands: string[] = []
  /** Commands for what the table has for a while beside its model. They run whenever it is written whole. */
  additions: readonly string[] = []
  #running: Promise<void> | null = null
  #next: Promise<void> | null = null

  constructor(
    private readonly native: Pick<NetNative, 'netNft' | 'netNftGet'> & Partial<Pick<NetNative, 'netBatch'>>,
    private readonly netns: string | null,
    private readonly log: Logger,
  ) {}

  /**
   * Changes the table into `model`. `commands` run in the same transaction after that; they are for elements that
   * expire by themselves.
   */
  write(model: TableModel, commands: readonly string[] = []): Promise<void> {
    this.#wanted = model
    this.#commands.push(...commands)
    if (!this.#running) {
      this.#running = this.#run()
      return this.#running
    }
    this.#next ??= this.#running.then(
      () => this.#runNext(),
      () => this.#runNext(),
    )
    return this.#next
  }

  /** Runs such commands for the table as it is wanted now. */
  async run(commands: readonly string[]): Promise<void> {
    if (this.#wanted) await this.write(this.#wanted, commands)
  }

  /** "FAMILY NAME" of the table; null if no table is wanted. */
  get table(): string | null {
    return this.#wanted && `${this.#wanted.family} ${this.#wanted.name}`
  }

  /**
   * Restores the guards of a table that somebody removed or changed, because they must not be missing any longer. Call
   * `restore` afterwards.
   */
  async guard(): Promise<void> {
    const text = this.#wanted ? renderGuards(this.#wanted) : ''
    if (text !== '') await this.native.netNft(this.netns, text)
  }

  /** Writes the whole table, whatever the kernel has. */
  async restore(): Promise<void> {
    if (!this.#wanted) return
    this.#needsRewrite = true
    await this.write(this.#wanted)
  }

  /** Whether all chains exist with the right number of rules. Elements of sets are not checked. */
  async isIntact(): Promise<boolean> {
    const model = this.#wanted
    if (!model || this.#running) return true // it is being written
    const counts = await new TableReader(this.native, this.netns).ruleCounts(model.family, model.name)
    if (this.#wanted !== model) return true
    return Object.entries(model.chains).every(
      ([name, lines]) => counts.get(name) === lines.length - (isBase(lines) ? 1 : 0),
    )
  }

  /** Removes the table. */
  async remove(): Promise<void> {
    await this.#running?.catch(() => {}) // its own caller gets the error
    const model = this.#applied ?? this.#wanted
    this.#applied = null
    this.#wanted = null
    if (model) await this.native.netNft(this.netns, deleteTable(model))
  }

  #runNext(): Promise<void> {
    this.#next = null
    this.#running = this.#run()
    return this.#running
  }

  async #run(): Promise<void> {
    await null // lets the caller set #running before it can be cleared, and batches the changes of this tick
    const model = this.#wanted && latestSuccessor(this.#wanted, null).model
    const commands = this.#commands
    this.#commands = []
    try {
      if (!model) return // removed meanwhile
      const tail = lines(commands)
      const difference = this.#applied && !this.#needsRewrite ? differenceOf(this.#applied, model) : null
      this.#needsRewrite = false
      if (difference === '' && tail === '') return
      if (difference !== null) {
        try {
          await sendCommands(this.native, this.netns, difference + tail, model.sets)
          this.#applied = model
          return
        } catch (e) {
          // Somebody else changed the table, so it is written whole below.
          this.log.warn('incremental nftables update failed, rewriting the table', {
            table: model.name,
            netns: this.netns,
            error: String(e),
          })
        }
      }
      this.#applied = null
      await sendCommands(this.native, this.netns, renderCached(model) + lines(this.additions) + tail, model.sets)
      this.#applied = model
    } finally {
      this.#running = null
    }
  }
}
