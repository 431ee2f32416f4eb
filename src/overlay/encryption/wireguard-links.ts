import { existsSync } from 'node:fs'
import { unavailable } from '../../common/index.js'
import { INSTALL_WIREGUARD } from '../../common/rules/data-path.js'
import type { OverlayContext } from '../context.js'
import { programPath } from '../find-program.js'
import { hasKernelWireGuard, KernelDevice } from './kernel-device.js'
import { socketPathOf, startWireGuardGo, UserspaceDevice } from './userspace-device.js'
import type { WireGuardDevice } from './wireguard-device.js'

/** How long wireguard-go may take to exit after its interface was deleted, in ms. */
const EXIT_TIMEOUT_MS = 3000
const EXIT_POLL_MS = 10

/** Creates and deletes WireGuard interfaces: those of the kernel, or else of wireguard-go. */
export class WireGuardLinks {
  #hasKernel: boolean | undefined

  constructor(private readonly ctx: Pick<OverlayContext, 'native' | 'clock'>) {}

  /** The kernel is asked once, and again with `refresh`: without the module, each request starts modprobe. */
  async isSupported({ refresh = false } = {}): Promise<boolean> {
    if (refresh) this.#hasKernel = undefined
    return (await this.#usesKernel()) || (await wireGuardGoPath()) !== null
  }

  /** Creates the interface unless it exists. @throws unavailable `tunnel` */
  async ensure(name: string): Promise<WireGuardDevice> {
    const { native } = this.ctx
    const link = (await native.netLinks(null)).find((l) => l.name === name)
    if (link ? link.kind === 'wireguard' : await this.#usesKernel()) {
      if (!link) await native.netLink(null, [{ op: 'linkAdd', name, kind: 'wireguard', tolerate: ['EEXIST'] }])
      return new KernelDevice(native, name)
    }
    if (!link) {
      const program = await wireGuardGoPath()
      if (!program) throw unavailable('tunnel', `this host has no WireGuard: ${INSTALL_WIREGUARD}`)
      await startWireGuardGo(program, name)
    }
    return new UserspaceDevice(socketPathOf(name))
  }

  /** Deletes the interface if it exists. Resolves when its name and its port can be used again. */
  async delete(name: string): Promise<void> {
    const { native, clock } = this.ctx
    const isUserspace = (await native.netLinks(null)).some((l) => l.name === name && l.kind === 'tun')
    await native.netLink(null, [{ op: 'linkDel', name, tolerate: ['ENODEV'] }])
    const deadlineMs = clock.monotonic() + EXIT_TIMEOUT_MS
    while (isUserspace && existsSync(socketPathOf(name)) && clock.monotonic() < deadlineMs)
      await clock.sleep(EXIT_POLL_MS)
  }

  async #usesKernel(): Promise<boolean> {
    this.#hasKernel ??= await hasKernelWireGuard(this.ctx.native)
    return this.#hasKernel
  }
}

const wireGuardGoPath = async (): Promise<string | null> =>
  existsSync('/dev/net/tun') ? programPath('wireguard-go') : null
