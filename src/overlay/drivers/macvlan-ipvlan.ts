import { invalid, unavailable } from '../../common/index.js'
import type { OverlayContext } from '../context.js'
import type { NetworkRecord } from '../contract.js'
import { hasErrno, type LinkOperation, type LinkState } from '../native.js'
import type { Attachment, NetworkDriver } from './driver.js'
import { bringUp } from './interface-setup.js'
import { linkAlias } from './link-alias.js'

/** Drivers whose endpoints are links on an interface of the host. */
export const SUB_INTERFACES = ['macvlan', 'ipvlan']

/** Docker's options and their values. The first value is the default. */
const CHOICES = {
  macvlan_mode: ['bridge', 'private', 'vepa', 'passthru'],
  ipvlan_mode: ['l2', 'l3', 'l3s'],
  ipvlan_flag: ['bridge', 'private', 'vepa'],
} as const
type Choice = keyof typeof CHOICES

const chosen = (n: Pick<NetworkRecord, 'options'>, option: Choice): string => n.options[option] || CHOICES[option][0]

/** What is wrong with the options; null if nothing is. Pure. */
export function validateSubInterfaceOptions(n: Pick<NetworkRecord, 'driver' | 'options'>): string | null {
  for (const option of Object.keys(CHOICES) as Choice[])
    if (option.startsWith(n.driver) && !(CHOICES[option] as readonly string[]).includes(chosen(n, option)))
      return `${option}=${n.options[option]}: use ${CHOICES[option].join(', ')}`
  return null
}

/** The network's parent interface. Without the option it is a dummy with no uplink. */
export const parentOf = (n: Pick<NetworkRecord, 'id' | 'options'>): string =>
  n.options.parent || `dm-${n.id.slice(0, 12)}`

/** The error if the kernel lacks a driver, with the way to get it. */
const missingModuleError = (n: NetworkRecord, what: string, module: string): Error =>
  unavailable(
    'kernelLacks',
    `network ${n.name}: this kernel has no ${what}: load its module with modprobe ${module}, or use a kernel with CONFIG_${module === '8021q' ? 'VLAN_8021Q' : module.toUpperCase()}`,
    { module },
  )

/**
 * Macvlan and ipvlan. If the parent "eth0.50" does not exist, it is made as VLAN 50 of eth0, and removed with the last
 * network on it.
 */
export class SubInterfaceDriver implements NetworkDriver {
  constructor(private readonly ctx: OverlayContext) {}

  /** @throws if this host lacks the parent or, for a new network, the kernel's driver */
  async ensure(n: NetworkRecord, isNew: boolean): Promise<void> {
    const links = await this.ctx.native.netLinks(null)
    if (!links.some((l) => l.name === parentOf(n))) await this.#createParent(n, links)
    if (!isNew) return
    // One link is made and removed, to find out whether containers can have any.
    const name = `${this.ctx.options.instance}-try`
    const gone: LinkOperation = { op: 'linkDel', name, tolerate: ['ENODEV'] }
    try {
      await this.ctx.native.netLink(null, [gone, this.#link(n, { name }), gone])
    } catch (e) {
      if (hasErrno(e, 'EOPNOTSUPP', 'ENOTSUP')) throw missingModuleError(n, n.driver, n.driver)
      throw this.#linkError(n, e)
    }
  }

  async #createParent(n: NetworkRecord, links: readonly LinkState[]): Promise<void> {
    const name = parentOf(n)
    const made: LinkOperation = { op: 'linkSet', name, up: true, alias: linkAlias(this.ctx, 'parent') }
    if (!n.options.parent) {
      await this.ctx.native.netLink(null, [{ op: 'linkAdd', name, kind: 'bridge', tolerate: ['EEXIST'] }, made])
      return
    }
    const vlan = /^(.+)\.(\d{1,4})$/.exec(name)
    if (!vlan || !links.some((l) => l.name === vlan[1]))
      throw invalid('noSuchParent', `network ${n.name}: this host has no interface ${name}; set option parent to one`, {
        parent: name,
      })
    const vlanId = Number(vlan[2])
    if (vlanId < 1 || vlanId > 4094)
      throw invalid('badVlan', `network ${n.name}: ${name} has an invalid VLAN id: use 1 to 4094`, { parent: name })
    try {
      await this.ctx.native.netLink(null, [
        { op: 'linkAdd', name, kind: 'vlan', parent: vlan[1]!, vlanId, tolerate: ['EEXIST'] },
        made,
      ])
    } catch (e) {
      throw hasErrno(e, 'EOPNOTSUPP', 'ENOTSUP') ? missingModuleError(n, 'VLANs', '8021q') : e
    }
  }

  /** Removes the parent if it was made for networks and none of them is left. */
  async destroy(n: NetworkRecord, others: readonly NetworkRecord[]): Promise<void> {
    const name = parentOf(n)
    if (others.some((o) => SUB_INTERFACES.includes(o.driver) && !o.configOnly && parentOf(o) === name)) return
    const link = (await this.ctx.native.netLinks(null)).find((l) => l.name === name)
    if (link?.alias === linkAlias(this.ctx, 'parent'))
      await this.ctx.native.netLink(null, [{ op: 'linkDel', name, tolerate: ['ENODEV'] }])
  }

  async attach(n: NetworkRecord, a: Attachment, netns: string): Promise<Attachment> {
    const { interfaceName: name, macAddress: mac, endpointId } = a.record
    // Kernels before 6.14 refuse a name that the host has, such as eth0, even if the link is made in another namespace.
    const tempName = `ep${endpointId.slice(0, 12)}`
    try {
      await this.ctx.native.netLink(null, [this.#link(n, { name: tempName, netns, mac })])
      await this.ctx.native.netLink(netns, [{ op: 'linkSet', name: tempName, rename: name }])
    } catch (error) {
      throw this.#linkError(n, error)
    }
    try {
      await bringUp(this.ctx, a, netns, true)
      if (n.driver === 'macvlan') return a
      // All links of a parent have its MAC address.
      const own = (await this.ctx.native.netLinks(netns)).find((l) => l.name === name)
      return { ...a, record: { ...a.record, macAddress: own?.mac ?? '' } }
    } catch (error) {
      await this.detach(n, a, netns)
      throw error
    }
  }

  async detach(_n: NetworkRecord, a: Attachment, netns: string): Promise<void> {
    try {
      await this.ctx.native.netLink(netns, [{ op: 'linkDel', name: a.record.interfaceName, tolerate: ['ENODEV'] }])
    } catch (e) {
      if (!hasErrno(e, 'ENOENT', 'EINVAL')) throw e // the namespace is gone, and the link with it
    }
  }

  #link(n: NetworkRecord, own: { name: string; netns?: string; mac?: string }): LinkOperation {
    const parent = parentOf(n)
    const { mac, ...rest } = own
    return n.driver === 'ipvlan'
      ? {
          op: 'linkAdd',
          kind: 'ipvlan',
          parent,
          mode: chosen(n, 'ipvlan_mode'),
          flag: chosen(n, 'ipvlan_flag'),
          ...rest,
        }
      : { op: 'linkAdd', kind: 'macvlan', parent, mode: chosen(n, 'macvlan_mode'), ...rest, ...(mac ? { mac } : {}) }
  }

  #linkError(n: NetworkRecord, error: unknown): Error {
    const parent = parentOf(n)
    const isTaken = hasErrno(error, 'EEXIST', 'EBUSY', 'EINVAL')
    const why = isTaken
      ? `${parent} is already used in another way (macvlan or ipvlan, or with another mode)`
      : String(error)
    return unavailable(
      'subInterface',
      `failed to create a ${n.driver} link for network ${n.name} on ${parent}: ${why}`,
      { parent },
      { cause: error },
    )
  }
}
