import test from 'ava'
import { IPAMConfig, Network, NetworkAttachment, NetworkSpec, Task } from '#proto'
import { networkJson, swarmNetworkRecord } from '../../src/api/convert/network.js'
import { taskJson } from '../../src/api/convert/task.js'
import type { NetworkService } from '../../src/overlay/index.js'
import { recordOf } from '../../src/overlay/swarm/network-state.js'

const SERIAL = { 'com.docker.network.ipam.serial': 'true' }
const configs = [
  IPAMConfig.create({ subnet: '10.1.0.0/24', gateway: '10.1.0.1', range: '10.1.0.0/25', reserved: { a: '10.1.0.5' } }),
]

/** The IPAM of a network that was stored with the serial option, as shown without a task on the node and with one. */
function shownIpam(options: Record<string, string>): unknown[] {
  const network = Network.create({
    spec: NetworkSpec.create({ ipam: { driver: { name: 'default', options }, configs } }),
    ipam: { driver: { name: 'default', options: { ...options, ...SERIAL } }, configs },
  })
  const records = [swarmNetworkRecord(network), recordOf({ network })]
  return records.map((record) => networkJson(record, {} as NetworkService, [], false).IPAM)
}

test('a stored network shows only the IPAM options that were requested', (t) => {
  for (const ipam of shownIpam({})) t.like(ipam, { Options: null })
  for (const ipam of shownIpam(SERIAL)) t.like(ipam, { Options: SERIAL })
})

test('a network shows its range and auxiliary addresses, also on a node that has a task on it', (t) => {
  for (const ipam of shownIpam({}))
    t.like(ipam, { Config: [{ IPRange: '10.1.0.0/25', AuxiliaryAddresses: { a: '10.1.0.5' } }] })
})

test('a task shows the range of its network', (t) => {
  const ipam = { driver: null, configs }
  const network = Network.create({ spec: NetworkSpec.create({ ipam }), ipam })
  const IPAMOptions = { Configs: [{ Range: '10.1.0.0/25' }] }
  t.like(taskJson(Task.create({ networks: [NetworkAttachment.create({ network })] })), {
    NetworksAttachments: [{ Network: { IPAMOptions, Spec: { IPAMOptions } } }],
  })
})
