// The script that reads a host's addresses and versions before anything is installed, and the parser of its output. Pure.
import { canonicalIp } from '../../../common/ip.js'
import { isDataPathAddress } from '../../../common/rules/data-path.js'
import { versionIn } from '../../../common/rules/host-programs.js'

export interface InterfaceAddress {
  readonly address: string
  /** The name of the interface, or the label of the address, such as eth0:1. */
  readonly interface: string
  readonly mtu: number
}

export interface ProgramVersion {
  readonly version: string
  /** If false, this is the version that apt would install. */
  readonly isInstalled: boolean
}

export interface HostFacts {
  /** Such as "debian 12". */
  readonly distribution: string
  /** As `uname -m` prints it. */
  readonly architecture: string
  /** The stable addresses of interfaces that are up. Empty if the host has no `ip` command. */
  readonly addresses: readonly InterfaceAddress[]
  /** The local address of the SSH connection; "" if it is unknown. */
  readonly sshAddress: string
  /** The daemon's setting `swarm-default-advertise-addr`; "" if it has none. */
  readonly configuredAddress: string
  readonly hasUfw: boolean
  /** Null if Shoal is not installed. */
  readonly shoalVersion: string | null
  /** Null if the version is unknown. */
  readonly haproxy: ProgramVersion | null
  readonly restic: ProgramVersion | null
}

/** An interface in the output of `ip -json address`. */
interface LinkJson {
  readonly ifname: string
  readonly mtu: number
  readonly flags?: readonly string[]
  readonly addr_info?: readonly {
    readonly family?: string
    readonly local?: string
    readonly label?: string
    readonly temporary?: boolean
    readonly deprecated?: boolean
    readonly dadfailed?: boolean
  }[]
}

/** The packages of releases that have too old ones. A host that has just been created may have no apt lists yet. */
const OLD_RELEASES: Readonly<Record<string, { haproxy: string; restic: string }>> = {
  'debian 11': { haproxy: '2.2', restic: '0.11' },
  'ubuntu 20.04': { haproxy: '2.0', restic: '0.9' },
  'ubuntu 22.04': { haproxy: '2.4', restic: '0.12' },
}

/** Prints lines of KEY=VALUE, and changes nothing. It needs `$as_root`. A fact that cannot be read is empty. */
export const FACTS_SCRIPT = String.raw`exec 2>/dev/null
export LC_ALL=C PATH="/usr/local/sbin:$PATH:/usr/sbin:/sbin"
fact() { printf '\n%s=%s\n' "$1" "$2"; }
fact distribution "$(. /etc/os-release && echo $ID $VERSION_ID)"
fact architecture "$(uname -m)"
fact links "$(ip -json address | tr -d '\n')"
fact ssh "$SSH_CONNECTION"
fact ufw "$(grep -i '^ENABLED=.\?yes' /etc/ufw/ufw.conf)"
fact configured "$($as_root cat "/proc/$(systemctl show -p MainPID --value shoald)/cmdline" /etc/shoal/daemon.json |
  tr '\0\r\n\t' '    ' | sed -n 's/.*swarm-default-advertise-addr\(" *: *"\|[= ]\)\([^" ]*\).*/\2/p')"
fact shoal "$(shoal --version)"
fact haproxy "$(haproxy -v | head -n 1)"
fact restic "$(restic version)"
for name in haproxy restic; do
  command -v $name >/dev/null || fact $name-candidate "$(apt-cache policy $name | sed -n 's/^ *Candidate: //p')"
done`

/** Reads the output of `FACTS_SCRIPT`. */
export function parseFacts(output: string): HostFacts {
  const values = new Map([...output.matchAll(/^([\w-]+)=(.*)$/gm)].map(([, key, value]) => [key!, value!]))
  const text = (key: string): string => values.get(key) ?? ''
  const program = (name: 'haproxy' | 'restic'): ProgramVersion | null => {
    const installed = versionIn(text(name))
    const candidate = /\d+\.\d+(\.\d+)?/.exec(text(`${name}-candidate`))?.[0]
    const version = installed ?? candidate ?? OLD_RELEASES[text('distribution')]?.[name]
    return version ? { version, isInstalled: installed !== null } : null
  }
  return {
    distribution: text('distribution'),
    architecture: text('architecture'),
    addresses: parseAddresses(text('links')),
    sshAddress: canonicalIp(text('ssh').split(' ')[2] ?? ''),
    configuredAddress: text('configured'),
    hasUfw: text('ufw') !== '',
    shoalVersion: /\d+\.\d+\.\d+[^\s,]*/.exec(text('shoal'))?.[0] ?? null,
    haproxy: program('haproxy'),
    restic: program('restic'),
  }
}

function parseAddresses(json: string): InterfaceAddress[] {
  const links = json.startsWith('[') ? (JSON.parse(json) as LinkJson[]) : []
  return links
    .filter(({ flags = [] }) => flags.includes('UP') && !flags.includes('NO-CARRIER'))
    .flatMap(({ ifname, mtu, addr_info = [] }) =>
      addr_info
        .filter((a) => isDataPathAddress(a.local ?? ''))
        .filter((a) => a.family === 'inet' || !(a.temporary || a.deprecated || a.dadfailed))
        .map((a) => ({ address: canonicalIp(a.local!), interface: a.label ?? ifname, mtu })),
    )
}
