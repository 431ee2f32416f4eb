// The problems that `shoal service trace` finds in a node's answers.
import test from 'ava'
import { Network, NetworkAttachment, Service, ServiceSpec, Task } from '#proto'
import { pathProblems } from '../../src/api/trace/result.js'
import type { NetworkTraceJson } from '../../src/common/api/service-trace.js'

const [VIP, TASK, OTHER] = ['10.0.1.2', '10.0.1.3', '10.0.1.9']
const network = Network.create({ id: 'front' })
const service = Service.create({ spec: ServiceSpec.create({ annotations: { name: 'web', labels: {} } }) })
const tasks = [Task.create({ networks: [NetworkAttachment.create({ network, addresses: [`${TASK}/24`] })] })]

const causesOf = (found: Partial<NetworkTraceJson>, virtualIp = VIP): string[] =>
  pathProblems(
    service,
    { network, virtualIp, tasks },
    {
      ...{ Name: 'front', Ingress: false, Encrypted: false, VNIs: [1], From: { Node: 'm1' }, DNS: [], VirtualIP: null },
      Tasks: [{ ID: '', Name: 'web.1', State: 'running', Address: TASK, Node: 'w1', VNI: 1, VTEP: '', Probe: 'ok' }],
      ...found,
    },
  ).map((problem) => problem.Cause)

test('a wrong DNS answer is a problem', (t) => {
  const answer = (Name: string, Addresses: string[] | null) => ({ DNS: [{ Name, Addresses }] })
  t.deepEqual(causesOf(answer('web', [VIP])), [])
  t.deepEqual(causesOf({ ...answer('web', [TASK]), From: { Node: 'w1', Address: TASK } }), [], 'its own name')
  t.is(causesOf({ ...answer('web', [TASK]), From: { Node: 'w1', Address: OTHER } }).length, 1)
  t.deepEqual(causesOf(answer('web', null)), ['DNS does not answer the query for web'])
  t.deepEqual(causesOf(answer('web', [])), [`web resolves to nothing, and not to ${VIP}`])
  t.deepEqual(causesOf(answer('web', [OTHER]), ''), [
    'the DNS answer for web lacks web.1',
    `the DNS answer for web has ${OTHER}, which no task of web has`,
  ])
  t.deepEqual(causesOf(answer('alias', [TASK, OTHER]), ''), [])
  t.deepEqual(causesOf(answer('tasks.web', [])), ['the DNS answer for tasks.web lacks web.1'])
  t.deepEqual(causesOf({ DNS: [{ Name: 'tasks.web', Addresses: [], Truncated: true }] }), [])
})

test('a virtual IP that does not lead to the tasks is a problem', (t) => {
  t.deepEqual(causesOf({ VirtualIP: { Address: VIP, Backends: [TASK], Probe: 'ok' } }), [])
  t.deepEqual(causesOf({ VirtualIP: { Address: VIP, Backends: [], Probe: 'failed' } }), [
    `virtual IP ${VIP} lacks web.1`,
    `no reply through virtual IP ${VIP}`,
  ])
})
