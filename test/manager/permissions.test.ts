// The table in docs/internals/cluster-ca.md, "RPC authorization", tried with each kind of certificate.

import { readFileSync } from 'node:fs'
import type * as grpc from '@grpc/grpc-js'
import test from 'ava'
import {
  Alerts,
  AttachNetworkRequest,
  Audit,
  Backups,
  CA,
  Commits,
  Control,
  Dispatcher,
  Forecasts,
  Gateway,
  GetRequest,
  History,
  Images,
  IssueNodeCertificateRequest,
  LogRetention,
  Maintenance,
  type Method,
  ObjectKind,
  OneOffTasks,
  Operations,
  Quotas,
  Raft,
  RaftFrame,
  RaftMember,
  Reach,
  Rebalance,
  Registries,
  RemoveRequest,
  Secrets,
  StackPolicy,
  Stacks,
  TunnelEndpoint,
  Usage,
  UserControl,
  Users,
  VolumeHomes,
} from '#proto'
import { dialGrpc, fromServiceError, serviceDefinition } from '../../src/common/grpc/index.js'
import { FEATURES } from '../../src/common/rules/features.js'
import { newSigningRequest } from '../../src/manager/ca/index.js'
import type { NodeIdentity } from '../../src/manager/index.js'
import { DEFAULT_TIMEOUTS } from '../support/timeouts.js'
import { until } from '../support/until.js'
import { ManagerLab, node, setRole } from './lab.js'

const SERVICES: Readonly<Record<string, object>> = {
  Alerts,
  Commits,
  Stacks,
  StackPolicy,
  Operations,
  Quotas,
  UserControl,
  Audit,
  OneOffTasks,
  Usage,
  History,
  Users,
  Backups,
  CA,
  Control,
  Dispatcher,
  Gateway,
  Images,
  Maintenance,
  Raft,
  Reach,
  Rebalance,
  Forecasts,
  Registries,
  LogRetention,
  Secrets,
  VolumeHomes,
}
/** Codes that say who may not; any other answer is one to a caller who may. */
const REFUSALS = new Set(['noCertificate', 'notManager', 'nodeRemoved', 'foreignCluster', 'wrongToken'])
/** An allowed stream that has nothing to say is ended by this. */
const SILENCE_MS = 3000
/** A single answer comes, however busy the machine is. */
const ANSWER_MS = 60_000

/** What came of a call: "" for an answer, else the error's code. */
function outcome(client: grpc.Client, call: string, request: object): Promise<string> {
  const [service, name] = call.split('.') as [string, string]
  const method = (SERVICES[service] as Record<string, Method<unknown, unknown>>)[name]!
  const d = (serviceDefinition(SERVICES[service]!) as Record<string, grpc.MethodDefinition<unknown, unknown>>)[name]!
  const message = (method.request as unknown as { create(fields: object): unknown }).create(request)
  const options = { deadline: Date.now() + (d.requestStream || d.responseStream ? SILENCE_MS : ANSWER_MS) }
  return new Promise((resolve) => {
    const done = (e?: unknown): void => resolve(e ? fromServiceError(e).code : '')
    if (!d.requestStream && !d.responseStream)
      client.makeUnaryRequest(d.path, d.requestSerialize, d.responseDeserialize, message, options, done)
    else if (!d.requestStream)
      client
        .makeServerStreamRequest(d.path, d.requestSerialize, d.responseDeserialize, message, options)
        .on('data', () => done())
        .on('error', done)
        .on('end', done)
    else if (!d.responseStream) {
      const stream = client.makeClientStreamRequest(d.path, d.requestSerialize, d.responseDeserialize, options, done)
      stream.on('error', () => {})
      stream.write(message)
      stream.end()
    } else {
      const stream = client.makeBidiStreamRequest(d.path, d.requestSerialize, d.responseDeserialize, options)
      stream
        .on('data', () => done())
        .on('error', done)
        .on('end', done)
      stream.write(message)
    }
  })
}

const OTHER_CALLS = 'any other call'

/** Reads the cells of the table in docs/internals/cluster-ca.md, by call and kind of caller. */
function table(): Map<string, Map<string, string>> {
  const lines = readFileSync('docs/internals/cluster-ca.md', 'utf8').split('\n')
  const rows = lines
    .slice(lines.findIndex((l) => l.startsWith('| call | no certificate')))
    .map((l) => l.split('|').map((c) => c.trim()))
  const head = rows[0]!.slice(2, -1)
  const body = rows.slice(
    2,
    rows.findIndex((r) => r.length < 3),
  )
  return new Map(body.map((r) => [r[1]!, new Map(head.map((kind, i) => [kind, r[i + 2]!]))]))
}

test('each call is open to whom the manual says, and to nobody else', async (t) => {
  t.timeout(240_000)
  const lab = await ManagerLab.create(2, DEFAULT_TIMEOUTS)
  t.teardown(() => lab.close())
  const at = lab.managers[0]!
  const worker = await lab.worker()
  const [demoted, removed] = [await lab.join(), await lab.join()]
  for (const m of [demoted, removed]) {
    await setRole(at, m.identity.nodeId, 0)
    await until('it is a worker', async () => (await node(at, m.identity.nodeId)).role === 0)
    await m.manager.stop()
  }
  const id = removed.identity.nodeId
  await at.manager.control.remove(RemoveRequest.create({ kind: ObjectKind.KIND_NODE, id, force: true }))
  const callers: Record<string, NodeIdentity | null> = {
    'no certificate': null,
    worker: worker.identity,
    manager: lab.managers[1]!.identity,
    'demoted manager': demoted.identity,
    'removed node': removed.identity,
  }
  const token = (await lab.cluster()).rootCa!.workerToken
  const listed = table()
  const all = Object.entries(SERVICES).flatMap(([s, methods]) => Object.keys(methods).map((m) => `${s}.${m}`))
  t.deepEqual(
    [...listed.keys()].filter((call) => !all.includes(call)),
    [OTHER_CALLS],
    'the manual names no call that does not exist',
  )
  const rows = new Map(all.map((call) => [call, listed.get(call) ?? listed.get(OTHER_CALLS)!]))
  // Both the leader, who knows, and the other one, who has read of it.
  for (const m of lab.managers.slice(0, 2))
    for (const [kind, identity] of Object.entries(callers)) {
      const client = dialGrpc({ address: m.address, identity, ...(identity ? {} : { ca: at.identity.ca }) })
      t.teardown(() => client.close())
      const nodeId = identity?.nodeId ?? 'x'
      const requests: Record<string, object> = {
        'CA.IssueNodeCertificate': { csr: (await newSigningRequest()).csr },
        'CA.AddJoiningPeer': { token: token.replace(/.$/, (last) => (last === '0' ? '1' : '0')) },
        'Control.Get': GetRequest.create({ kind: ObjectKind.KIND_NETWORK, reference: 'none' }),
        'Control.Remove': RemoveRequest.create({ kind: ObjectKind.KIND_TASK, id: 'none' }),
        'Control.AttachNetwork': AttachNetworkRequest.create({ nodeId, network: 'none', containerId: 'a'.repeat(64) }),
        'Reach.Open': { nodeId: 'none', endpoint: TunnelEndpoint.ENDPOINT_IMAGES },
        // As a member that the log does not know.
        'Raft.Stream': RaftFrame.create({
          sender: RaftMember.create({ raftId: 99, nodeId, address: '127.0.0.1:1' }),
        }),
      }
      await Promise.all(
        [...rows].map(async ([call, cells]) => {
          const cell = cells.get(kind)!
          const code = await outcome(client, call, requests[call] ?? {})
          const what = `${call} by ${kind} (${cell}): ${code || 'answered'}`
          if (cell === 'with a token') {
            t.is(code, 'wrongToken', what)
            const request = IssueNodeCertificateRequest.create({ features: [...FEATURES], ...requests[call], token })
            // This swarm has no WireGuard.
            t.is(await outcome(client, call, request), call === 'CA.AddJoiningPeer' ? 'noTunnels' : '', what)
          } else t.is(REFUSALS.has(code), cell === 'no', what)
          if (cell === 'yes' || cell === 'no' || cell === 'with a token') return
          // A part is open: everything else is not.
          const beyond = { kind: ObjectKind.KIND_SECRET, id: 'none', reference: 'none', nodeId: 'another' }
          t.is(await outcome(client, call, beyond), 'notManager', `${what}, and beyond`)
        }),
      )
    }
})
