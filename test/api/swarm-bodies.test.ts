import test from 'ava'
import {
  AnyObject,
  Cluster,
  Config,
  type CreateRequest,
  LogLine,
  ManagerStatus,
  Node,
  ObjectKind,
  Service,
  ServiceLogsResponse,
} from '#proto'
import { forbidden } from '../../src/common/index.js'
import { ask, serve } from './serve.js'

test('fields that nobody here knows are named in a header where the answer has no place for warnings', async (t) => {
  const made: CreateRequest[] = []
  const control = {
    create: async (request: CreateRequest) => {
      made.push(request)
      return { object: AnyObject.create({ config: Config.create({ id: 'c1' }) }), warnings: [] }
    },
  }
  const socket = await serve(t, { control })
  const answer = await ask(socket, 'POST', '/configs/create', { Name: 'a', Data: 'eA==', Rotate: 'daily', 'ü"\n': 1 })
  t.is(answer.status, 201)
  t.is(answer.headers.warning, '299 shoal "Rotate, ??? is not known to this engine and was ignored"')
  const quiet = await ask(socket, 'POST', '/configs/create', { name: 'b', Data: 'eA==', Labels: null, Gone: null })
  t.is(quiet.headers.warning, undefined)
  t.is(made.length, 2)
})

test('a node whose logs are unavailable is a line among those of the others, as the docker command takes them apart', async (t) => {
  const attributes = { 'com.docker.swarm.node.id': 'n1', 'com.docker.swarm.task.id': 't1' }
  const control = {
    get: async () => ({ object: AnyObject.create({ service: Service.create({ id: 's1' }) }) }),
    logs: async function* () {
      yield ServiceLogsResponse.create({ warning: 'logs of node w1 (n1) are not available: it is down', attributes })
      yield ServiceLogsResponse.create({ lines: [LogLine.create({ stream: 1, data: Buffer.from('hello\n') })] })
    },
  }
  const answer = await ask(await serve(t, { control }), 'GET', '/services/s1/logs?stdout=1&stderr=1&details=1')
  const [first, second] = answer.text.split('\n')
  t.is(first!.charCodeAt(0), 2)
  const line =
    'com.docker.swarm.node.id=n1,com.docker.swarm.task.id=t1 WARNING: logs of node w1 (n1) are not available: it is down'
  t.is(first!.slice(8), line)
  t.true(second!.endsWith('hello'))
})

const facts = {
  proxies: { http: '', https: '', none: '' },
  insecureRegistries: [],
  registryMirrors: [],
  defaultAddressPools: [],
  host: async () => ({ warnings: [], securityModules: [] }),
}

test('info warns of a swarm with two managers, where the docker command looks for warnings', async (t) => {
  const manager = (id: string): Node => Node.create({ id, managerStatus: ManagerStatus.create() })
  const objects = (managers: number) => (request: { kind: ObjectKind }) =>
    Promise.resolve({
      objects:
        request.kind === ObjectKind.KIND_NODE
          ? ['m1', 'm2', 'm3'].slice(0, managers).map((id) => AnyObject.create({ node: manager(id) }))
          : [AnyObject.create({ cluster: Cluster.create() })],
    })
  for (const [managers, warned] of [
    [1, false],
    [2, true],
    [3, false],
  ] as const) {
    const state = { localNodeState: 'active', controlAvailable: true, remoteManagers: [] } as const
    const socket = await serve(t, { control: { list: objects(managers) }, state, facts })
    const answer = await ask(socket, 'GET', '/info')
    t.is(answer.status, 200, answer.text)
    const info = JSON.parse(answer.text) as { Warnings: string[] | null; Swarm: { Managers: number } }
    t.is(info.Swarm.Managers, managers)
    t.is(
      (info.Warnings ?? []).some((w) => /two-manager configuration/.test(w)),
      warned,
    )
  }
})

test('info answers while the leader refuses a manager that is being demoted', async (t) => {
  const list = () => Promise.reject(forbidden('notManager', 'the node is a worker'))
  const state = { localNodeState: 'active', controlAvailable: true, remoteManagers: [] } as const
  const answer = await ask(await serve(t, { control: { list }, state, facts }), 'GET', '/info')
  t.like(JSON.parse(answer.text), { Swarm: { LocalNodeState: 'active', Error: 'the node is a worker' } })
})
