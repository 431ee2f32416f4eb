import { atLeast } from '../../common/version-order.js'
import { type Finding, findings } from '../finding.js'
import type { HostReader } from '../host-reader.js'

/** "present": built in, loaded, or available as a module. "unknown": the host does not tell. */
export type Presence = 'present' | 'absent' | 'noModule' | 'unknown'

export interface KernelFacts {
  readonly release: string
  /** Whether the running kernel's modules are on the disk, or it has none. */
  readonly hasModules: boolean
  readonly features: Readonly<Record<string, Presence>>
}

interface Feature {
  readonly option: string
  /** The module's name; missing if the feature is always built in. */
  readonly module?: string
  readonly use: string
  /** Containers run without it. "seldom" means that few hosts need it. */
  readonly optional?: 'often' | 'seldom'
}

const KERNEL_FEATURES: readonly Feature[] = [
  { option: 'OVERLAY_FS', module: 'overlay', use: 'images and containers' },
  { option: 'VETH', module: 'veth', use: 'container networks' },
  { option: 'BRIDGE', module: 'bridge', use: 'container networks' },
  { option: 'NF_TABLES', module: 'nf_tables', use: 'container networks and published ports' },
  { option: 'NFT_NAT', module: 'nft_chain_nat', use: 'outbound NAT and published ports' },
  { option: 'NFT_CT', module: 'nft_ct', use: 'outbound NAT and published ports' },
  { option: 'SECCOMP_FILTER', use: 'the system call filter of containers' },
  { option: 'CGROUPS', use: 'containers' },
  { option: 'PID_NS', use: 'containers' },
  { option: 'NET_NS', use: 'containers' },
  { option: 'VXLAN', module: 'vxlan', use: "a swarm's overlay networks", optional: 'often' },
  { option: 'INET_ESP', module: 'esp4', use: 'encrypted overlay networks', optional: 'seldom' },
  { option: 'MACVLAN', module: 'macvlan', use: 'macvlan networks', optional: 'seldom' },
  { option: 'IPVLAN', module: 'ipvlan', use: 'ipvlan networks', optional: 'seldom' },
  { option: 'VLAN_8021Q', module: '8021q', use: 'networks on tagged interfaces (parent=eth0.100)', optional: 'seldom' },
]

const OLDEST = '5.10'

export function readKernel(reader: HostReader): KernelFacts {
  const release = (reader.text('/proc/sys/kernel/osrelease') ?? '').trim()
  const dir = `/lib/modules/${release}`
  const config =
    reader.text('/proc/config.gz') ?? reader.text(`/boot/config-${release}`) ?? reader.text(`${dir}/config`) ?? null
  const loaded = reader.text('/proc/modules')
  const loadable = `${reader.text(`${dir}/modules.dep`) ?? ''}\n${reader.text(`${dir}/modules.builtin`) ?? ''}`
  const hasModule = (name: string): boolean =>
    reader.list('/sys/module').includes(name) ||
    new RegExp(`^${name} `, 'm').test(loaded ?? '') ||
    new RegExp(`/${name.replaceAll('_', '[-_]')}\\.ko`, 'm').test(loadable)
  const presence = ({ option, module }: Feature): Presence => {
    if (module && hasModule(module)) return 'present'
    if (config === null) return module && loadable.length > 1 ? 'noModule' : 'unknown'
    const value = new RegExp(`^CONFIG_${option}=([ym])$`, 'm').exec(config)?.[1]
    if (value === undefined) return 'absent'
    // A feature that belongs to another module has no file of its own.
    return value === 'm' && module && loadable.length > 1 ? 'noModule' : value === 'm' ? 'unknown' : 'present'
  }
  return {
    release,
    hasModules: loaded === null || reader.list(dir).length > 0,
    features: Object.fromEntries(KERNEL_FEATURES.map((f) => [f.option, presence(f)])),
  }
}

export function checkKernel({ release, hasModules, features }: KernelFacts): Finding[] {
  const { ok, warning, fault } = findings('kernel')
  if (!atLeast(release, OLDEST))
    return [fault(`Linux ${release} is too old; install ${OLDEST} or newer and restart the host`)]
  const missing = KERNEL_FEATURES.flatMap((f): Finding[] => {
    const report = f.optional === 'seldom' ? ok : f.optional ? warning : fault
    if (features[f.option] === 'absent')
      return [
        report(`this kernel has no ${f.option}, which ${f.use} need; use one that is built with CONFIG_${f.option}`),
      ]
    if (features[f.option] === 'noModule')
      return [
        report(
          `the module ${f.module}, which ${f.use} need, is not installed; install the rest of the kernel's modules (linux-modules-extra-${release} on Ubuntu)`,
        ),
      ]
    return []
  })
  if (!hasModules && Object.values(features).includes('unknown'))
    return [
      warning(
        `the modules of the running kernel ${release} are missing, as after an upgrade: no further modules can be loaded; restart the host`,
      ),
      ...missing,
    ]
  return missing.some((f) => f.severity !== 'ok')
    ? missing
    : [...missing, ok(`Linux ${release} has what containers need`)]
}
