import { contains, parseCidr, parseIp } from '../../common/ip.js'
import { Exit, pairs } from '../command.js'

export interface IpamFlags {
  readonly subnet?: readonly string[]
  readonly gateway?: readonly string[]
  readonly ipRange?: readonly string[]
  readonly auxAddress?: readonly string[]
}

interface Pool {
  readonly Subnet: string
  Gateway?: string
  IPRange?: string
  readonly AuxiliaryAddresses: Record<string, string>
}

/** `IPAM.Config` of a new network. Each address goes to the subnet that contains it, in whatever order the flags are. */
export function ipamConfig({ subnet = [], gateway = [], ipRange = [], auxAddress }: IpamFlags): Pool[] {
  const pools = subnet.map((Subnet): Pool => ({ Subnet, AuxiliaryAddresses: {} }))
  if (pools.length === 0) {
    if (gateway.length + ipRange.length === 0) return []
    throw new Exit(1, 'every ip-range or gateway must have a corresponding subnet')
  }
  const poolOf = (address: string): Pool | undefined => {
    const ip = parseIp(address.split('/')[0]!)
    return pools.find(({ Subnet }) => {
      const cidr = parseCidr(Subnet)
      return cidr && ip && contains(cidr, ip)
    })
  }
  // An address outside all subnets is left to the daemon, whose error says what is wrong with it.
  for (const [field, flag, addresses] of [
    ['Gateway', '--gateway', gateway],
    ['IPRange', '--ip-range', ipRange],
  ] as const)
    for (const [i, address] of addresses.entries()) {
      if (!address) continue
      const pool = poolOf(address) ?? pools[i] ?? pools[0]!
      if (pool[field] && pool[field] !== address)
        throw new Exit(1, `${flag} is given twice for subnet ${pool.Subnet}: use ${pool[field]} or ${address}`)
      pool[field] = address
    }
  for (const [name, address] of Object.entries(pairs(auxAddress)))
    (poolOf(address) ?? pools[0]!).AuxiliaryAddresses[name] = address
  return pools
}
