import { Readable } from 'node:stream'
import type { ContainerWatcher } from '../../compose/executor/container-watcher.js'
import type { HookOutput } from '../../compose/executor/hooks.js'
import { type Api, ApiError } from '../api.js'
import { demux } from '../streams.js'
import { LogPrinter, shortName } from './log-lines.js'

const OUTPUT = { stdout: true, stderr: true } as const

/** Prints the output of the containers that `up` is attached to. */
export class AttachedOutput {
  /** By container id. Each resolves when that container's output has ended. */
  readonly streams = new Map<string, Promise<void>>()
  readonly #printer: LogPrinter

  constructor(
    private readonly api: Api,
    private readonly states: ContainerWatcher,
    private readonly project: string,
    style: ConstructorParameters<typeof LogPrinter>[0],
  ) {
    this.#printer = new LogPrinter(style)
  }

  readonly shortName = (container: string): string => shortName(this.project, container)

  /** Sets the width of the prefix. */
  expect(containers: readonly string[]): void {
    this.#printer.expect(containers.map(this.shortName))
  }

  /** With `since`, reads the log from that time on: the container started before it could be attached to. */
  async follow(id: string, container: string, since?: string): Promise<void> {
    const { Config } = await this.states.inspect(id)
    const socket = await (since ? this.#logs(id, { since }) : this.#attach(id))
    const out = this.#printer.writer(this.shortName(container), process.stdout)
    const err = this.#printer.writer(this.shortName(container), process.stderr)
    const read = async (): Promise<void> => {
      if (Config.Tty) for await (const chunk of socket) out.write(chunk)
      else await demux(socket, out, err)
    }
    this.streams.set(
      id,
      read()
        .catch(() => {}) // if the connection breaks, only this output ends: the state comes from the events
        .then(() => new Promise<void>((done) => out.end(() => err.end(done)))),
    )
  }

  #logs(id: string, from: { readonly since: string } | { readonly tail: 0 }): Promise<Readable> {
    return this.api.stream('GET', `/containers/${id}/logs`, { query: { ...OUTPUT, follow: true, ...from } })
  }

  /** The daemon refuses to attach to a container that is restarting or paused, so its log is followed instead. */
  async #attach(id: string): Promise<Readable> {
    try {
      return await this.api.hijack(`/containers/${id}/attach`, { query: { ...OUTPUT, stream: true }, stdin: false })
    } catch (caught) {
      if (!(caught instanceof ApiError && caught.status === 409)) throw caught
      return this.#logs(id, { tail: 0 }).catch(() => Readable.from([])) // its log driver keeps no log
    }
  }

  /** Follows a restarted container, once the output of its previous run has ended. */
  resume(id: string, container: string, since: string): void {
    this.streams
      .get(id)
      ?.then(() => this.follow(id, container, since))
      .catch(() => {}) // the container was removed, or its log driver keeps no log
  }

  forHooks(container: string): HookOutput {
    const prefix = `${this.shortName(container)} ->`
    return { out: this.#printer.writer(prefix, process.stdout), err: this.#printer.writer(prefix, process.stderr) }
  }
}
