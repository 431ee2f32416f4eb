import { invalid } from '../../common/index.js'
import { validateInterfaceName } from '../interface-name.js'

const IFNAME_OPTION = 'com.docker.network.endpoint.ifname'
const SYSCTLS_OPTION = 'com.docker.network.endpoint.sysctls'
const SYSCTL = /^(net\.(?:ipv4|ipv6|mpls)\.\w+)\.ifname\.(\w+)=(.+)$/i

/** The driver options of an endpoint that apply to every driver. */
export interface EndpointOptions {
  /** The name of the interface in the container; null for the next free one. */
  readonly interfaceName: string | null
  /** A sysctl turns IPv6 off, so the endpoint must not get such an address. Null without that sysctl. */
  readonly isIpv6Disabled: boolean | null
  /** The sysctls for the interface, once its name is known. */
  sysctls(interfaceName: string): Record<string, string>
}

/** Reads the options. Pure. @throws invalid `interfaceName`, `badSysctl` */
export function endpointOptions(options: Readonly<Record<string, string>> | null | undefined): EndpointOptions {
  const interfaceName = options?.[IFNAME_OPTION] || null
  const problem = interfaceName === null ? null : validateInterfaceName(interfaceName)
  if (problem !== null) throw invalid('interfaceName', problem)
  const list = options?.[SYSCTLS_OPTION]
  const sysctls = (list ? list.split(',') : []).map((text) => {
    const [, group, name, value] = SYSCTL.exec(text.trim()) ?? []
    if (!group || !name || !value)
      throw invalid(
        'badSysctl',
        `unrecognised network interface sysctl ${JSON.stringify(text)} in ${SYSCTLS_OPTION}: write it as net.ipv4.conf.IFNAME.log_martians=1, with the word IFNAME`,
      )
    return { group, name, value }
  })
  const disableIpv6 = sysctls.findLast((s) => s.group === 'net.ipv6.conf' && s.name === 'disable_ipv6')
  return {
    interfaceName,
    isIpv6Disabled: disableIpv6 ? disableIpv6.value !== '0' : null,
    // In the name of a sysctl, a slash stands for a dot of the interface's name.
    sysctls: (dev) =>
      Object.fromEntries(sysctls.map((s) => [`${s.group}.${dev.replaceAll('.', '/')}.${s.name}`, s.value])),
  }
}
