import { join } from 'node:path'
import { Machine } from './machine.js'
import { SITES } from './maintenance-sites.js'
import { Results } from './results.js'

/** For a boot, or one part of maintenance.sh. */
const SECONDS = 1800
const ADDRESSES = '10.90.0.1 10.90.0.2'

export class Host {
  readonly #results: Results

  constructor(readonly machine: Machine) {
    this.#results = new Results(machine.address)
  }

  /** @param sites the directory of `makeSites` */
  static async boot(sites: string, beside?: Host): Promise<Host> {
    const files = Object.keys(SITES).map((name) => join(sites, name))
    const options = { kernel: 'bookworm', root: 'bookworm', files, cpus: 1, bootSeconds: SECONDS }
    return new Host(await Machine.boot({ ...options, beside: beside?.machine }))
  }

  /** Runs parts of maintenance.sh. @throws if one fails */
  async run(...parts: string[]): Promise<void> {
    for (const part of parts) {
      const { status } = await this.machine.run(`./maintenance.sh ${part}`, {
        seconds: SECONDS,
        print: this.#results.print,
      })
      if (status !== 0)
        throw new Error(`maintenance.sh ${part.split(' ')[0]} ended with ${status} on ${this.machine.address}`)
    }
  }
}

const onBoth = (hosts: readonly Host[], ...parts: string[]): Promise<unknown> =>
  Promise.all(hosts.map((host) => host.run(...parts)))

/** In order. Each begins where the one before has ended. */
export const STAGES: Readonly<Record<string, (manager: Host, worker: Host) => Promise<void>>> = {
  async install(manager, worker) {
    await onBoth([manager, worker], 'site first', 'install')
    await manager.run('init')
    await worker.run(`join ${await manager.machine.ok('./maintenance.sh token')}`)
    await manager.run('service')
    await onBoth([manager, worker], 'record', 'site later')
    await manager.run(`start-load ${ADDRESSES}`)
  },
  async 'wrong signature'(manager, worker) {
    await worker.run('site wrong-key')
    await manager.run('wrong-signature')
    await onBoth([manager, worker], 'unchanged 0.2.0')
    await worker.run('site later')
  },
  async 'a daemon that exits'(manager, worker) {
    await manager.run('broken-package')
    await onBoth([manager, worker], 'unchanged 0.2.0')
  },
  async upgrade(manager, worker) {
    await manager.run('upgrade')
    await onBoth([manager, worker], 'unchanged 0.2.1')
  },
  async rollback(manager, worker) {
    await manager.run('rollback')
    await onBoth([manager, worker], 'unchanged 0.2.0')
    await manager.run('stop-load')
  },
  async 'reboot of the worker'(manager, worker) {
    await manager.run('start-load 10.90.0.1', 'reboot-worker', 'stop-load')
    await worker.machine.waitForBoot()
  },
  async 'reboot of the manager'(manager, worker) {
    await worker.run('start-load 10.90.0.2')
    await manager.run('reboot-manager')
    await manager.machine.waitForBoot()
    await manager.run('rebooted')
    await worker.run('stop-load')
  },
}
