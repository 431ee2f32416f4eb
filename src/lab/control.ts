import { realpathSync, watch } from 'node:fs'
import { systemClock } from '../common/clock.js'
import { labOfEngine } from './choice.js'
import * as commands from './commands.js'
import { Lab } from './lab.js'
import { RECORD } from './record.js'
import { effectText, endpointsText } from './status.js'

const silent = (): void => {}

/** The lab commands that the dashboard offers, for the lab that an engine belongs to. */
export class LabControl {
  private constructor(
    private readonly lab: Lab,
    /** The address of the engine's host. The lab's own socket is a link, whose target changes. */
    readonly address: string,
  ) {}

  /** Null unless the socket is that of a host of a lab, or a link to one. */
  static forSocket(path: string): LabControl | null {
    const socket = realpathSync(path)
    const name = labOfEngine(`unix://${socket}`)
    const lab = name === null ? null : Lab.find(name, systemClock)
    return lab?.plan.hosts.some((h) => h.socket === socket) ? new LabControl(lab, `unix://${socket}`) : null
  }

  view(): {
    name: string
    hosts: { name: string; isOn: boolean }[]
    faults: { between: string; effect: string }[]
  } {
    const { lab } = this
    this.#reload()
    const frozen = lab.plan.hosts.filter((h) => lab.isFrozen(h))
    return {
      name: lab.plan.name,
      hosts: lab.plan.hosts.map((h) => ({ name: h.name, isOn: lab.isUp(h) })),
      faults: [
        ...lab.record.faults.map((f) => ({ between: endpointsText(f), effect: effectText(f) })),
        ...frozen.map((h) => ({ between: h.name, effect: 'frozen' })),
      ],
    }
  }

  /** Calls the listener when a process has written the lab's record. Returns the function that ends this. */
  watch(listener: () => void): () => void {
    const watcher = watch(this.lab.plan.dir, (_, file) => file === RECORD && listener())
    watcher.on('error', () => watcher.close())
    return () => watcher.close()
  }

  /** The addresses of the responsive managers that reach most others. */
  managers(): string[] {
    this.#reload()
    return this.lab.bestManagers().map((h) => `unix://${h.socket}`)
  }

  setPower(host: string, isOn: boolean): Promise<void> {
    return (isOn ? commands.start : commands.kill)(this.lab.plan.name, host, silent)
  }

  /** Without `to`, between `from` and all other hosts. */
  partition(from: string, to?: string): Promise<void> {
    const { name, hosts } = this.lab.plan
    const others = hosts.flatMap((h) => (h.name === from ? [] : h.name))
    return commands.partition(name, from, to ?? others.join(','), false, silent)
  }

  heal(): Promise<void> {
    return commands.heal(this.lab.plan.name, silent)
  }

  #reload(): void {
    try {
      this.lab.reload()
    } catch {
      // The lab was removed. By its last record, all hosts are off.
    }
  }
}
