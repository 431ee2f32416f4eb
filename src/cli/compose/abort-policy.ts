import { type Project, selectServices } from '../../compose/index.js'
import { Exit } from '../command.js'

/** The flags that make `up` stop all containers when one exits. */
export interface AbortFlags {
  readonly abortOnContainerExit?: boolean
  readonly abortOnContainerFailure?: boolean
  readonly exitCodeFrom?: string
}

/** Decides which exit of a container aborts an attached `up`, and the command's exit status. */
export class AbortPolicy {
  #status: number | null = null
  /** The exit that caused the abort, as text. */
  #cause = ''
  /** The services that must complete before the one of --exit-code-from can start. */
  #prerequisites = new Set<string>()
  readonly #started = new Set<string>()

  constructor(private readonly flags: AbortFlags) {}

  setProject(project: Project): void {
    const { exitCodeFrom } = this.flags
    if (!exitCodeFrom) return
    const dependencies = Object.values(selectServices(project, [exitCodeFrom]).services).flatMap((s) =>
      Object.entries(s.depends_on ?? {}),
    )
    this.#prerequisites = new Set(
      dependencies.filter(([, d]) => d.condition === 'service_completed_successfully').map(([name]) => name),
    )
  }

  /** To be called for each service that this command starts, or finds running. */
  onStart(service: string): void {
    this.#started.add(service)
  }

  /** Returns whether the other containers are to be stopped. */
  onExit(service: string, container: string, code: number): boolean {
    const { abortOnContainerExit, abortOnContainerFailure, exitCodeFrom } = this.flags
    const isExpected = code === 0 && (abortOnContainerFailure || this.#prerequisites.has(service))
    const aborts = Boolean(abortOnContainerExit || abortOnContainerFailure || exitCodeFrom) && !isExpected
    if (exitCodeFrom ? service === exitCodeFrom : aborts) this.#status ??= code
    if (aborts) this.#cause ||= `${container} exited with code ${code}`
    return aborts
  }

  /**
   * The exit code of the service in --exit-code-from or, without it, of the container that caused the abort.
   *
   * @throws Exit if that service did not run. Its container may have the exit code of an earlier run
   */
  async status(inspectExitCode: (service: string) => Promise<number>): Promise<number> {
    const { exitCodeFrom } = this.flags
    if (this.#status !== null || !exitCodeFrom) return this.#status ?? 0
    if (this.#started.has(exitCodeFrom)) return inspectExitCode(exitCodeFrom)
    const reason = this.#cause ? `${this.#cause} first` : 'it has no container to start'
    throw new Exit(1, `service ${exitCodeFrom} did not start, so --exit-code-from has no exit code: ${reason}`)
  }
}
