// Tries the features of nftables that containers and tasks need.
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { hasErrno, loadNetNative, type NetNative } from '../native.js'

/** A kernel option, and a rule that needs it. */
export interface NftablesFeature {
  /** Without `CONFIG_`. */
  readonly option: string
  /** Whether only a swarm needs it. */
  readonly isForSwarm?: boolean
  readonly family: 'ip' | 'inet' | 'bridge'
  /** The type and hook of the rule's chain. By default a filter of input. */
  readonly chain?: string
  readonly rule: string
}

const FEATURES: readonly NftablesFeature[] = [
  { option: 'NF_TABLES_IPV4', family: 'ip', rule: 'accept' },
  { option: 'NF_TABLES_INET', family: 'inet', rule: 'accept' },
  { option: 'NFT_CT', family: 'ip', rule: 'ct state established accept' },
  { option: 'NF_CONNTRACK_MARK', family: 'ip', rule: 'ct mark set 1' },
  { option: 'NFT_NAT', family: 'ip', chain: 'nat hook prerouting', rule: 'dnat to 192.0.2.1' },
  { option: 'NFT_MASQ', family: 'ip', chain: 'nat hook postrouting', rule: 'masquerade' },
  { option: 'NFT_FIB_INET', family: 'inet', rule: 'fib daddr type local accept' },
  { option: 'NF_TABLES_BRIDGE', isForSwarm: true, family: 'bridge', rule: 'accept' },
  { option: 'NFT_REJECT_IPV4', isForSwarm: true, family: 'ip', rule: 'meta l4proto tcp reject with tcp reset' },
  { option: 'NFT_REJECT_INET', isForSwarm: true, family: 'inet', rule: 'reject with icmpx admin-prohibited' },
  { option: 'NFT_NUMGEN', isForSwarm: true, family: 'ip', rule: 'meta mark set numgen inc mod 2' },
  { option: 'NFT_HASH', isForSwarm: true, family: 'ip', rule: 'meta mark set jhash ip saddr mod 2 seed 1' },
  {
    option: 'NF_CONNTRACK_ZONES',
    isForSwarm: true,
    family: 'ip',
    chain: 'filter hook prerouting',
    rule: 'ct original zone set 1',
  },
]

/** What the kernel answers for a family, a type of chain, an expression or a key that it does not have. */
const UNSUPPORTED = ['ENOENT', 'EOPNOTSUPP', 'ENOTSUP', 'EAFNOSUPPORT', 'EPROTONOSUPPORT']

type ProbeNative = Pick<NetNative, 'netnsCreate' | 'netnsDelete' | 'netNft'>

/**
 * Returns the features that the kernel refuses; null without the privileges to try them. They are tried in a new network
 * namespace, so the host's rules stay as they are.
 */
export async function missingNftablesFeatures(
  native: ProbeNative = loadNetNative(),
): Promise<NftablesFeature[] | null> {
  const dir = await mkdtemp(join(tmpdir(), 'shoal-check-'))
  const netns = join(dir, 'netns')
  try {
    await native.netnsCreate(netns, {})
    return await tryFeatures(native, netns).finally(() => native.netnsDelete(netns))
  } catch (error) {
    if (hasErrno(error, 'EPERM', 'EACCES')) return null
    throw error
  } finally {
    await rm(dir, { recursive: true, force: true })
  }
}

async function tryFeatures(native: ProbeNative, netns: string): Promise<NftablesFeature[]> {
  const missing: NftablesFeature[] = []
  for (const feature of FEATURES) {
    const { option, family, chain = 'filter hook input', rule } = feature
    const table = `${family} ${option}`
    try {
      await native.netNft(
        netns,
        `add table ${table}\nadd chain ${table} c { type ${chain} priority 0; }\nadd rule ${table} c ${rule}`,
      )
    } catch (error) {
      if (!hasErrno(error, ...UNSUPPORTED)) throw error
      missing.push(feature)
    }
  }
  return missing
}
