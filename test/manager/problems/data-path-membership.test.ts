import test from 'ava'
import { Cluster, DataPathMode, Meta, Node, NodeDescription, NodeNetworkStatus } from '#proto'
import { timestamp } from '../../../src/manager/objects/index.js'
import { nodesOutsideDataPath } from '../../../src/manager/problems/data-path-membership.js'

/** The problems of the nodes n0, n1, ..., which have joined in that order. `last` changes the last one. */
function problems(
  addresses: readonly string[],
  last: Partial<NodeDescription> = {},
  cluster: Cluster | null = null,
): string {
  const nodes = addresses.map((dataPathAddress, i) =>
    Node.create({
      id: `n${i}`,
      meta: Meta.create({ createdAt: timestamp(1000 * (i + 1)) }),
      description: NodeDescription.create({
        hostname: `n${i}`,
        dataPathAddress,
        ...(i === addresses.length - 1 && last),
      }),
    }),
  )
  return nodesOutsideDataPath(nodes, cluster)
    .map((p) => `${p.subject.name} ${p.cause}; ${p.remedy}`)
    .join('\n')
}

test('nodes of one address family have no problem', (t) => {
  for (const addresses of [['10.0.0.1', '10.0.0.2'], ['fd00::1', '2001:db8::2'], ['127.0.0.1'], []])
    t.is(problems(addresses), '')
})

test('the nodes of the rarer family are outside the data path, and with a tie the newer ones', (t) => {
  t.regex(
    problems(['10.0.0.1', 'fd00::2', 'fd00::3']),
    /^n0 .* is IPv4, and IPv6 is used by n1, n2; .*--data-path-addr.*$/,
  )
  t.regex(problems(['fd00::1', '10.0.0.2']), /^n1 .* with an IPv6 address .*$/)
  t.regex(problems(['10.0.0.1', 'fd00::2']), /^n1 .* with an IPv4 address .*$/)
})

test('an address that other hosts cannot reach is a problem', (t) => {
  for (const address of ['::1', 'fe80::1%eth0', '127.0.0.1', '224.0.0.1', 'x'])
    t.regex(problems([address, '10.0.0.2']), /^n0 .* cannot carry overlay traffic .*$/)
})

test('missing keys and a failed device are problems with their own remedies', (t) => {
  const wireGuard = Cluster.create({ dataPath: { mode: DataPathMode.DATA_PATH_WIREGUARD, mtu: 1500 } })
  t.regex(problems(['10.0.0.1'], {}, wireGuard), /no WireGuard keys; .*apt install wireguard-go/)
  const networkStatus = NodeNetworkStatus.create({ dataPathError: 'no device' })
  t.regex(problems(['10.0.0.1'], { networkStatus }), /^n0 no device; correct that on n0/)
})
