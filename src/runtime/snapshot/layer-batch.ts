import { Mutex, type ShoalError } from '../../common/index.js'
import { type LayerProcess, type LayerTool, readOutcome } from './layer-tool.js'

type Result = Record<string, unknown>

/** Who runs one command: a process of its own, or a batch. */
export type Runner = Pick<LayerTool, 'run'>

interface PendingCommand {
  readonly command: string
  readonly resolve: (result: Result) => void
  readonly reject: (reason: unknown) => void
}

/** The header of a command: three numbers of 32 bits, in this host's order of bytes (native/layer/batch.c). */
const HEAD_BYTES = 12

/**
 * One shoal-layer process for many short commands. Each fork copies Node.js's page tables and blocks the event loop,
 * which for small layers took longer than everything else together. The process lives from the first command to `end`.
 */
export class LayerBatch {
  #process: LayerProcess | null = null
  #count = 0
  #unread: Buffer = Buffer.alloc(0)
  readonly #pending = new Map<number, PendingCommand>()
  readonly #writing = new Mutex()

  constructor(private readonly tool: LayerTool) {}

  /** Resolves when the command has its input, with the result to come. Then there is room for the next command. */
  async start(args: readonly string[], input: readonly Uint8Array[]): Promise<{ readonly done: Promise<Result> }> {
    this.#process ??= this.#begin()
    const process = this.#process
    const id = ++this.#count
    const words = Buffer.from(`${args.join('\0')}\0`)
    const inputBytes = input.reduce((sum, b) => sum + b.length, 0)
    const head = Buffer.from(new Uint32Array([id, words.length, inputBytes]).buffer)
    const done = new Promise<Result>((resolve, reject) => {
      this.#pending.set(id, { command: args[0] ?? '', resolve, reject })
    })
    // Whoever awaits the result sees the failure. Until then, it must not count as unhandled.
    done.catch(() => {})
    await this.#writing.run(() => process.writeAll([head, words, ...input]))
    return { done }
  }

  /** Runs one command without input, as `LayerTool.run` does. */
  async run(command: string, args: readonly string[]): Promise<Result> {
    return (await this.start([command, ...args], [])).done
  }

  keepAlive(isKept: boolean): void {
    this.#process?.keepAlive(isKept)
  }

  /** Resolves when no command is under way. */
  async end(): Promise<void> {
    this.keepAlive(true)
    // Failures were already reported to each command's caller.
    await this.#process?.finish().catch(() => {})
  }

  #begin(): LayerProcess {
    const process = this.tool.start('batch', [])
    process.stdout.on('data', (chunk: Buffer) => this.#read(chunk))
    const drop = (reason: unknown): void => {
      for (const { reject } of this.#pending.values()) reject(reason)
      this.#pending.clear()
    }
    process.done.then(() => drop(new Error('the layer tool exited with commands pending')), drop)
    return process
  }

  #read(chunk: Buffer): void {
    this.#unread = this.#unread.length > 0 ? Buffer.concat([this.#unread, chunk]) : chunk
    while (this.#unread.length >= HEAD_BYTES) {
      const [id, status, size] = new Uint32Array(new Uint8Array(this.#unread.subarray(0, HEAD_BYTES)).buffer)
      const end = HEAD_BYTES + size!
      if (this.#unread.length < end) return
      const report = this.#unread.toString('utf8', HEAD_BYTES, end)
      this.#unread = this.#unread.subarray(end)
      const pending = this.#pending.get(id!)
      this.#pending.delete(id!)
      const outcome: Result | ShoalError = readOutcome(pending?.command ?? '', report, status!, null)
      if (outcome instanceof Error) pending?.reject(outcome)
      else pending?.resolve(outcome)
    }
  }
}
