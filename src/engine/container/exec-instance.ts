import { newHexId } from '../../common/index.js'
import type { ExecHandle } from '../../runtime/index.js'
import type { ExecConfig, ExecView } from '../contract.js'
import type { Container } from './container.js'

/** One `docker exec`. */
export class ExecInstance {
  readonly id = newHexId()
  handle: ExecHandle | null = null
  hasBeenStarted = false
  isRunning = false
  exitCode: number | null = null
  neverRan = false
  isLost = false

  constructor(
    readonly container: Container,
    readonly config: ExecConfig,
  ) {}

  /** The container's init process has exited. An exec that was not started by then never will be. */
  onContainerExit(): void {
    if (!this.hasBeenStarted) this.isLost = true
  }

  view(): ExecView {
    const { config } = this
    return {
      id: this.id,
      containerId: this.container.id,
      running: this.isRunning,
      exitCode: this.exitCode,
      neverRan: this.neverRan,
      pid: this.handle?.pid ?? 0,
      tty: config.tty,
      openStdin: config.attachStdin,
      openStdout: config.attachStdout,
      openStderr: config.attachStderr,
      privileged: config.privileged,
      user: config.user,
      entrypoint: config.cmd[0] ?? '',
      arguments: config.cmd.slice(1),
      detachKeys: config.detachKeys,
    }
  }
}
