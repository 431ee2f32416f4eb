/**
 * The bit of a packet's mark that says that our tables let it pass. An accept in our table cannot undo a drop in
 * another one. So accepted packets carry this bit, and chains of other programs that drop by default get one rule that
 * accepts it. This way one place decides what may pass, and nothing is open if our tables are missing.
 *
 * The bit is removed before the packet leaves. It is none of the bits that Kubernetes, Calico, Cilium, Tailscale and
 * the mesh (PICK_BASE) use by default.
 */
export const PASS_BIT = 0x20000000

/** Set beside it on the IPv6 packets that other nodes send to this host, which DOCKER-USER is not meant to filter. */
const NODE_BIT = 0x01000000
export const PASS_AND_NODE_BITS = PASS_BIT | NODE_BIT

const BOTH = `0x${PASS_AND_NODE_BITS.toString(16)}`
const BIT = `0x${PASS_BIT.toString(16)}`
const REST = `0x${(~PASS_BIT >>> 0).toString(16)}`

/**
 * The priority of our chains that filter packets: before those of others, which usually have 0, and after iptables'
 * mangle table.
 */
export const PASS_PRIORITY = -5

/**
 * Two chains for one of our tables: rules `goto` the first one to accept a packet, and the second one removes the bit
 * again.
 */
export const PASS_CHAINS = {
  pass: [`meta mark set meta mark | ${BIT} accept`],
  'pass-end': [
    'type filter hook postrouting priority -300; policy accept;',
    `meta mark & ${BIT} != 0 meta mark set meta mark & ${REST}`,
  ],
} as const

/** The statement that accepts an IPv6 packet of another node at the input hook. */
export const PASS_FROM_NODE = `meta mark set meta mark | ${BOTH} accept`

/**
 * The rule for the chains of others. It only uses expressions that iptables knows, since iptables could not list the
 * table otherwise.
 */
export const ACCEPT_PASSED = `meta mark & ${BIT} == ${BIT} counter accept comment "shoal"`

/** The same rule as arguments for iptables. */
export const ACCEPT_PASSED_XT = `-m mark --mark ${BIT}/${BIT} -m comment --comment shoal -j ACCEPT`

/** The chain in which Docker's manual tells people to put their own rules. They take effect before all others. */
export const USER_CHAIN = 'DOCKER-USER'

/**
 * The rule for ip6tables' INPUT chain. Connections that the relay accepts never pass FORWARD, and they are the only IPv6
 * packets that have the bit without NODE_BIT at this hook. As for IPv4, the host's own connections are not filtered.
 */
export const FILTER_RELAYED = `iifname != "lo" meta mark & ${BOTH} == ${BIT} counter jump ${USER_CHAIN}`

/** The same rule as arguments for ip6tables. */
export const FILTER_RELAYED_XT = `! -i lo -m mark --mark ${BIT}/${BOTH} -j ${USER_CHAIN}`
/** That of earlier versions, which matches the packets of nodes too. */
export const OUTDATED_FILTER_RELAYED_XT = `! -i lo -m mark --mark ${BIT}/${BIT} -j ${USER_CHAIN}`

const matchesBit = (rule: string): boolean =>
  /\bmark\b/.test(rule) && new RegExp(`\\b0x0*${PASS_BIT.toString(16)}\\b`).test(rule)

/** Whether a listed rule is `FILTER_RELAYED`, that of earlier versions, or neither. */
export function relayFilterOf(rule: string): 'current' | 'outdated' | null {
  if (!matchesBit(rule) || !rule.includes(USER_CHAIN)) return null
  return rule.includes(BOTH) ? 'current' : 'outdated'
}

/** Whether a rule is `ACCEPT_PASSED`, as nft or iptables list it. */
export const acceptsPassed = (rule: string): boolean => matchesBit(rule) && /\baccept\b/i.test(rule)
