import type * as grpc from '@grpc/grpc-js'
import test, { type ExecutionContext } from 'ava'
import {
  AnyObject,
  Config,
  ConfigSpec,
  Control,
  ListRequest,
  ListResponse,
  ServiceStatus,
  ServiceStatusRequest,
  ServiceStatusResponse,
} from '#proto'
import { callUnary, dialGrpc, fromServiceError, listenGrpc, serviceDefinition } from '../../../src/common/grpc/index.js'
import { Emitter, notFound, type ShoalError, systemClock, unavailable } from '../../../src/common/index.js'
import type { ControlApi } from '../../../src/manager/contract.js'
import { ForwardingControl } from '../../../src/manager/control/forwarding.js'
import { controlHandlers } from '../../../src/manager/control/handlers.js'
import { LeaderConnection } from '../../../src/manager/leader/connection.js'
import type { RaftNodeStatus } from '../../../src/raft/index.js'
import { testAuthority } from '../../worker/certificates.js'

const identity = await (await testAuthority())('m', 'manager')
const definition = serviceDefinition(Control)
const request = ListRequest.create()
const options = { deadlineMs: 120_000 }

/** A list of configs of 1 MB each. */
const configs = (count: number): ListResponse => ({
  objects: Array.from({ length: count }, (_, i) =>
    AnyObject.create({
      config: Config.create({ id: `c${i}`, spec: ConfigSpec.create({ data: Buffer.alloc(1_000_000, i) }) }),
    }),
  ),
})

const isSame = (a: ListResponse, b: ListResponse): boolean =>
  Buffer.compare(ListResponse.encode(a), ListResponse.encode(b)) === 0

async function listen(t: ExecutionContext, register: (server: grpc.Server) => void) {
  const server = await listenGrpc({ host: '127.0.0.1', port: 0, identity, register })
  const address = `127.0.0.1:${server.port}`
  const client = dialGrpc({ address, identity, sendsPings: false })
  t.teardown(() => {
    client.close()
    return server.close(0)
  })
  return { server, address, client }
}

/** The handlers of a leader with this control API. */
const leader = (control: Partial<ControlApi>) => (server: grpc.Server) =>
  server.addService(
    definition,
    controlHandlers({
      authorise: (peer) => peer!,
      authoriseNode: (peer) => peer!,
      isLeader: () => true,
      control: control as ControlApi,
      forwarding: control as ControlApi,
      localLogs: async function* () {},
    }),
  )

/** The control API of a follower whose leader, m1, is at this address. */
function follower(t: ExecutionContext, address: string): ForwardingControl {
  const status = () =>
    ({ leader: 1, leading: false, members: [{ nodeId: 'id1', address }] }) as unknown as RaftNodeStatus
  const changed = new Emitter<RaftNodeStatus>()
  const raft = { leaderAddress: () => address, onStatus: changed.on.bind(changed), status }
  const link = new LeaderConnection(
    raft,
    () => identity,
    systemClock,
    (id) => (id === 'id1' ? 'm1' : undefined),
  )
  changed.emit(status())
  t.teardown(() => link.close())
  return new ForwardingControl(link, {} as ControlApi)
}

test.serial('a list of any length is forwarded whole', async (t) => {
  for (const count of [0, 1, 9]) {
    const { client } = await listen(t, leader({ list: async () => configs(count) }))
    t.true(isSame(await callUnary(client, Control.List, request, options), configs(count)), `${count} configs`)
  }
})

test.serial('any other reply above 8 MiB arrives whole, and an error keeps its code', async (t) => {
  const reply = {
    statuses: Array.from({ length: 9000 }, (_, i) =>
      ServiceStatus.create({ serviceId: String(i).repeat(1000).slice(0, 1000) }),
    ),
  }
  const { client } = await listen(
    t,
    leader({ serviceStatuses: async () => reply, list: () => Promise.reject(notFound('gone', 'it is gone')) }),
  )
  const got = await callUnary(client, Control.ServiceStatuses, ServiceStatusRequest.create(), options)
  t.is(Buffer.compare(ServiceStatusResponse.encode(got), ServiceStatusResponse.encode(reply)), 0)
  await t.throwsAsync(callUnary(client, Control.List, request, options), { code: 'gone', message: 'it is gone' })
})

test.serial('a reply that is cut between parts is an error, although its beginning is a valid list', async (t) => {
  const { client, server } = await listen(t, (s) =>
    s.register(
      Control.List.path,
      (call: grpc.ServerWritableStream<unknown, ListResponse>) => call.write(configs(1), () => void server.close(0)),
      definition['List']!.responseSerialize,
      definition['List']!.requestDeserialize,
      'serverStream',
    ),
  )
  const error = (await t.throwsAsync(callUnary(client, Control.List, request, options))) as ShoalError
  t.regex(error.code, /^grpc\d+$/)
})

test.serial('a caller that accepts no parts gets one message, and above 8 MiB an error', async (t) => {
  let count = 2
  const { client } = await listen(t, leader({ list: async () => configs(count) }))
  const { path, requestSerialize, responseDeserialize } = definition['List']!
  const call = (): Promise<ListResponse> =>
    new Promise((resolve, reject) =>
      client.makeUnaryRequest(path, requestSerialize, responseDeserialize, request, (error, reply) =>
        error ? reject(fromServiceError(error)) : resolve(reply),
      ),
    )
  t.true(isSame(await call(), configs(2)))
  count = 9
  await t.throwsAsync(call(), {
    code: 'replyTooLarge',
    message: /does not accept it in parts/,
  })
})

test.serial('a server that was not verified cannot send more than 8 MiB', async (t) => {
  const { address } = await listen(t, leader({ list: async () => configs(9) }))
  const client = dialGrpc({ address, identity: null })
  t.teardown(() => client.close())
  await t.throwsAsync(callUnary(client, Control.List, request, options), { code: 'messageTooLarge' })
})

test.serial('a forwarded write without an answer may have happened, and the error names the leader', async (t) => {
  let writes = 0
  const remove = (): Promise<void> => {
    writes++
    void server.close(0)
    return new Promise(() => {})
  }
  const { address, server } = await listen(t, leader({ remove }))
  const error = (await t.throwsAsync(follower(t, address).remove({ kind: 0, id: 'a', force: false }))) as ShoalError
  t.like(error, { kind: 'unavailable', code: 'outcomeUnknown' })
  t.true(error.message.startsWith(`the leader m1 (${address}) did not answer (`), error.message)
  t.regex(error.message, /the write may or may not have happened/)
  t.is(writes, 1)
})

test.serial("the leader's own unknown outcome gets its name, and its refusals stay as they are", async (t) => {
  let answer = unavailable('outcomeUnknown', 'it may or may not have happened')
  const { address } = await listen(t, leader({ remove: () => Promise.reject(answer) }))
  const control = follower(t, address)
  const remove = () => control.remove({ kind: 0, id: 'a', force: false })
  await t.throwsAsync(remove(), {
    code: 'outcomeUnknown',
    message: `the leader m1 (${address}): it may or may not have happened`,
  })
  answer = unavailable('diskFull', 'no space left on device')
  await t.throwsAsync(remove(), { code: 'diskFull', message: 'no space left on device' })
})
