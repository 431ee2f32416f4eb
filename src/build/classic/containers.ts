import { StringDecoder } from 'node:string_decoder'
import { ShoalError, shortId } from '../../common/index.js'
import { BUILD_OOM_SCORE_ADJ, type ContainerService, type HostConfig } from '../../engine/index.js'
import { outOfMemoryText } from '../out-of-memory.js'
import type { RunConfig } from './run-config.js'

const RED = '\u001b[91m'
const PLAIN = '\u001b[0m'

/** The containers of one build. The messages about them are exactly dockerd's, since clients cut ids out of them. */
export class BuildContainers {
  readonly #created = new Set<string>()

  constructor(
    private readonly containers: ContainerService,
    private readonly host: HostConfig,
    private readonly print: (text: string) => void,
  ) {}

  /** Says why the OOM killer has killed a process of the container; "" if it has not. */
  #outOfMemoryText(id: string): string {
    const { oomKilled, oomBelowLimit } = this.containers.get(id).state
    if (!oomKilled) return ''
    const memoryBytes = Number(this.host.Memory ?? 0)
    const exhausted = memoryBytes > 0 && !oomBelowLimit ? 'own' : 'host'
    return outOfMemoryText(exhausted, { memoryBytes, sharedMemoryBytes: 0 })
  }

  /** Creates a container and resolves with its id. `image`: null for none. */
  async create(config: RunConfig, image: string | null): Promise<string> {
    const { id, warnings } = await this.containers.create(
      {
        ...config,
        Image: image ?? '',
        // The output goes only to the user.
        HostConfig: { ...this.host, OomScoreAdj: BUILD_OOM_SCORE_ADJ, LogConfig: { Type: 'none' } },
      },
      { name: '', onNothing: image === null },
    )
    this.#created.add(id)
    for (const w of warnings) this.print(` ---> [Warning] ${w}\n`)
    this.print(` ---> Running in ${shortId(id)}\n`)
    return id
  }

  /**
   * Runs the container until it exits. If the signal aborts, it is first killed and removed.
   * @throws `commandFailed` with field `exitCode`; cancelled `cancelled`
   */
  async run(id: string, command: readonly string[], signal: AbortSignal): Promise<void> {
    const attachment = await this.containers.attach(id, {
      stdin: false,
      stdout: true,
      stderr: true,
      logs: false,
      stream: true,
      detachKeys: '',
    })
    const stop = (): void => void this.containers.kill(id, 'KILL').catch(() => {}) // it may have exited already
    const printing = this.#printOutput(attachment.output)
    printing.catch(() => {}) // awaited below, unless the start fails
    try {
      signal.throwIfAborted()
      await this.containers.start(id)
      signal.addEventListener('abort', stop)
      if (signal.aborted) stop()
      await printing
      const { exitCode, error } = await this.containers.wait(id, 'not-running', new AbortController().signal)
      signal.throwIfAborted()
      if (exitCode === 0) return
      const message = `The command '${command.join(' ')}' returned a non-zero code: ${exitCode}`
      const reason = error || this.#outOfMemoryText(id)
      throw new ShoalError('internal', 'commandFailed', reason ? `${message}: ${reason}` : message, { exitCode })
    } catch (caught) {
      if (!signal.aborted) throw caught
      await this.#remove(id)
      throw new ShoalError('cancelled', 'cancelled', 'build cancelled', {}, { cause: caught })
    } finally {
      signal.removeEventListener('abort', stop)
      attachment.close()
    }
  }

  async #printOutput(
    output: AsyncIterable<{ readonly stream: 'stdout' | 'stderr'; readonly data: Uint8Array }>,
  ): Promise<void> {
    // A character may be split across two chunks.
    const decoders = { stdout: new StringDecoder('utf8'), stderr: new StringDecoder('utf8') }
    const show = (stream: 'stdout' | 'stderr', text: string): void => {
      if (text !== '') this.print(stream === 'stderr' ? `${RED}${text}${PLAIN}` : text)
    }
    for await (const { stream, data } of output) show(stream, decoders[stream].write(data as Buffer))
    for (const stream of ['stdout', 'stderr'] as const) show(stream, decoders[stream].end())
  }

  /** Removes the containers after a step, including those of earlier steps that were kept. */
  async removeAll(): Promise<void> {
    for (const id of this.#created) {
      try {
        await this.#remove(id)
      } catch (caught) {
        this.print(`Error removing intermediate container ${shortId(id)}: ${(caught as Error).message}\n`)
        return
      }
      this.print(` ---> Removed intermediate container ${shortId(id)}\n`)
    }
  }

  async #remove(id: string): Promise<void> {
    await this.containers.remove(id, { force: true, volumes: true, link: false })
    this.#created.delete(id)
  }
}
