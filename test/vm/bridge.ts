import { type ChildProcess, spawn } from 'node:child_process'

/** The name of the bridge in its namespace. */
export const BRIDGE = 'wire'

/**
 * The network between machines of User-Mode Linux, which cannot use a Wire: a bridge in a network namespace of its own.
 * A process keeps the namespace alive, and ends when this one closes its standard input.
 */
export class Bridge {
  #machines = 0
  #plugged = 0

  private constructor(private readonly holder: ChildProcess) {}

  static async create(): Promise<Bridge> {
    const script = `ip link add ${BRIDGE} up type bridge; echo ready; exec cat`
    const holder = spawn('unshare', ['--net', 'sh', '-ec', script], { stdio: ['pipe', 'pipe', 'inherit'] })
    await new Promise((resolve, reject) => {
      holder.stdout.once('data', resolve)
      holder
        .on('error', reject)
        .on('exit', (status) => reject(new Error(`failed to create a bridge: status ${status}`)))
    })
    return new Bridge(holder)
  }

  /** The path of its network namespace. */
  get path(): string {
    return `/proc/${this.holder.pid}/ns/net`
  }

  /** Returns the number of one more machine, from 1. No number is given twice. */
  plug(): number {
    this.#plugged++
    return ++this.#machines
  }

  /** Called for each machine that is gone. The last call removes the bridge. */
  unplug(): void {
    if (--this.#plugged === 0) this.holder.stdin!.end()
  }
}
