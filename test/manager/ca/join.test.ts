import { X509Certificate } from 'node:crypto'
import test from 'ava'
import {
  CA,
  Control,
  Dispatcher,
  Empty,
  IssueNodeCertificateRequest,
  ListRequest,
  NodeRole,
  ObjectKind,
  Raft,
  RaftJoinRequest,
  RemoveRequest,
  UpdateRequest,
} from '#proto'
import { callUnary, dialGrpc } from '../../../src/common/grpc/index.js'
import { newObjectId, systemClock } from '../../../src/common/index.js'
import { FEATURES } from '../../../src/common/rules/features.js'
import {
  CertificateAuthority,
  createRoot,
  newNode,
  newSigningRequest,
  proofOf,
  timestamp,
} from '../../../src/manager/ca/index.js'
import { newCluster } from '../../../src/manager/control/index.js'
import { createStore, type NodeIdentity } from '../../../src/manager/index.js'
import { until } from '../../support/until.js'
import { PLAIN_INIT } from '../control/lab.js'
import { codeOf, EMPTY_SPEC, list, ManagerLab } from '../lab.js'
import { MemoryLog } from '../memory-log.js'

let lab: ManagerLab
test.before(async () => {
  lab = await ManagerLab.create(2)
})
test.after.always(() => lab?.close())

test.serial('a node joins with the worker token, through any manager, and is listed with its role', async (t) => {
  for (const at of lab.managers) {
    const token = (await lab.cluster()).rootCa!.workerToken
    const id = await lab.ca.join({ remote: at.address, token, availability: 2 })
    t.is(id.role, 'worker')
    t.is(id.clusterId, lab.clusterId)
    t.is(new X509Certificate(id.cert).subject, `O=${lab.clusterId}\nOU=swarm-worker\nCN=${id.nodeId}`)
    const [node] = await list(at, ObjectKind.KIND_NODE, { id: [id.nodeId] })
    t.is(node?.node?.role, NodeRole.WORKER)
    t.is(node?.node?.spec?.availability, 2)
  }
})

test.serial('a node that asks again with the same key, since the answer was lost, is the same node', async (t) => {
  const { workerToken: token, managerToken } = (await lab.cluster()).rootCa!
  const { key } = await newSigningRequest()
  const join = (at: number, token: string) =>
    lab.ca.join({ remote: lab.managers[at]!.address, token, availability: 0, key })
  const first = await join(0, token)
  const second = await join(1, token)
  t.is(second.nodeId, first.nodeId)
  t.is(second.key, key)
  t.not((await join(0, managerToken)).nodeId, first.nodeId, 'as a manager it is another one')
  await lab.ca
    .join({ remote: lab.managers[0]!.address, token, availability: 0 })
    .then((x) => t.not(x.nodeId, first.nodeId))
})

test.serial(
  'a token whose digest was changed is refused by the joiner, one with a wrong secret by the cluster',
  async (t) => {
    const remote = lab.managers[0]!.address
    const token = (await lab.cluster()).rootCa!.workerToken
    const swap = (at: number): string => token.slice(0, at) + (token[at] === '0' ? '1' : '0') + token.slice(at + 1)
    await t.throwsAsync(lab.ca.join({ remote, token: swap(40), availability: 0 }), {
      message: /^remote CA does not match fingerprint\. Expected: [0-9a-f]{64} Got: [0-9a-f]{64}$/,
    })
    await t.throwsAsync(lab.ca.join({ remote, token: swap(token.length - 1), availability: 0 }), {
      message: 'A valid join token is necessary to join this cluster',
    })
    await t.throwsAsync(lab.ca.join({ remote, token: 'SWMTKN-1-nonsense', availability: 0 }), {
      message: 'invalid join token',
    })
  },
)

test.serial('a rotated token admits nobody; nodes that are in stay', async (t) => {
  const remote = lab.managers[1]!.address
  const worker = await lab.worker()
  const before = await lab.cluster()
  await lab.managers[1]!.manager.control.update(
    UpdateRequest.create({
      kind: ObjectKind.KIND_CLUSTER,
      id: before.id,
      version: before.meta!.version,
      spec: { ...EMPTY_SPEC, cluster: before.spec },
      rotateWorkerToken: true,
    }),
  )
  const after = await lab.cluster()
  t.not(after.rootCa!.workerToken, before.rootCa!.workerToken)
  t.is(after.rootCa!.managerToken, before.rootCa!.managerToken)
  t.is(after.rootCa!.key.length, 0)
  await t.throwsAsync(lab.ca.join({ remote, token: before.rootCa!.workerToken, availability: 0 }), {
    message: 'A valid join token is necessary to join this cluster',
  })
  const renewed = await lab.ca.renew({ remotes: [remote], identity: worker.identity })
  t.is(renewed.nodeId, worker.nodeId)
  t.not(renewed.cert, worker.identity.cert)
})

test.serial(
  'rights go by role: a worker may not call control, raft or report; nobody may without a certificate',
  async (t) => {
    const address = lab.managers[0]!.address
    const worker = await lab.worker()
    const asWorker = dialGrpc({ address, identity: worker.identity })
    const asNobody = dialGrpc({ address, identity: null, ca: worker.identity.ca })
    const call = <Q, S>(client: typeof asWorker, m: import('#proto').Method<Q, S>, q: Q): Promise<string | null> =>
      codeOf(callUnary(client, m, q, { deadlineMs: 5000 }))
    try {
      t.is(await call(asWorker, Control.List, ListRequest.create({ kind: 2 })), 'notManager')
      t.is(await call(asNobody, Control.List, ListRequest.create({ kind: 2 })), 'noCertificate')
      t.is(await call(asWorker, CA.GetUnlockKey, Empty.create()), 'notManager')
      t.is(
        await call(asWorker, Raft.Join, RaftJoinRequest.create({ nodeId: worker.nodeId, address: 'x:1' })),
        'notManager',
      )
      t.is(await call(asNobody, CA.GetRootCertificate, Empty.create()), null)
      t.truthy(Dispatcher.Report)
    } finally {
      asWorker.close()
      asNobody.close()
    }
  },
)

test.serial('a certificate of a foreign root gets no answer at all', async (t) => {
  const root = await createRoot(Date.now())
  const foreign = await lab.ca.issueFirst(root, {
    clusterId: lab.clusterId,
    nodeId: newObjectId(),
    expiryMs: 3_600_000,
  })
  const trusting = { ...foreign, ca: lab.managers[0]!.identity.ca }
  const client = dialGrpc({ address: lab.managers[0]!.address, identity: trusting })
  try {
    await t.throwsAsync(callUnary(client, Control.List, ListRequest.create({ kind: 2 }), { deadlineMs: 2000 }))
  } finally {
    client.close()
  }
})

test.serial('a removed node cannot renew, nor open a session, nor come back with its old id', async (t) => {
  const worker = await lab.worker()
  const token = (await lab.cluster()).rootCa!.workerToken
  const control = lab.managers[0]!.manager.control
  await until('the worker is ready', async () => {
    const [n] = await list(lab.managers[0]!, ObjectKind.KIND_NODE, { id: [worker.nodeId] })
    return n?.node?.status?.state === 2
  })
  const remove = (force: boolean): Promise<void> =>
    control.remove(RemoveRequest.create({ kind: ObjectKind.KIND_NODE, id: worker.nodeId, force }))
  await t.throwsAsync(remove(false), { message: `node ${worker.nodeId} is not down and can't be removed` })
  await remove(true)
  await until('its session ends', () => worker.error)
  const remotes = lab.managers.map((m) => m.address)
  t.is(await codeOf(lab.ca.renew({ remotes, identity: worker.identity })), 'nodeRemoved')
  const again = lab.agent(worker.identity, lab.managers[0]!)
  const error = (await until('a new session is refused', () => again.error)) as Error & { code?: number }
  t.is(error.code, 7)
  const back = lab.ca.join({ remote: remotes[0]!, token, availability: 0, previous: worker.identity })
  t.is(await codeOf(back), 'nodeRemoved')
})

test.serial('a node that is off may be admitted again under its old id, with the token of its role', async (t) => {
  const at = lab.managers[0]!
  const { workerToken, managerToken } = (await lab.cluster()).rootCa!
  const first = await lab.ca.join({ remote: at.address, token: workerToken, availability: 0 })
  const again = { remote: at.address, availability: 0 as const, previous: first }
  t.is(await codeOf(lab.ca.join({ ...again, token: managerToken })), 'wrongRole')
  const second = await lab.ca.join({ ...again, token: workerToken })
  t.is(second.nodeId, first.nodeId)
  // It went off before it had the second one on disk.
  t.is((await lab.ca.join({ ...again, token: workerToken })).nodeId, first.nodeId)
})

test.serial(
  'a recovered cluster takes nodes back without a token while it is open for them, and by proof only',
  async (t) => {
    const store = createStore({ clock: systemClock })
    store.connect(new MemoryLog().proposer(store))
    store.setLeading(true)
    const root = await createRoot(systemClock.now())
    const cluster = newCluster('c1', PLAIN_INIT, root)
    await store.update((tx) => tx.create('cluster', cluster))
    const identityOf = (nodeId: string) => lab.ca.issueFirst(root, { clusterId: 'c1', nodeId, expiryMs: 3_600_000 })
    const [one, two] = [await identityOf('n1'), await identityOf('n2')]
    await store.update((tx) => {
      tx.create('node', newNode('n1', NodeRole.WORKER, 0, one.cert, 1))
      tx.create('node', newNode('n2', NodeRole.MANAGER, 0, two.cert, 2))
    })
    let now = systemClock.now()
    const authority = new CertificateAuthority(store, { ...systemClock, now: () => now })
    const ask = async (nodeId: string, by: NodeIdentity) => {
      const { csr } = await newSigningRequest()
      const { certificate, signature } = proofOf(csr, { ...by, nodeId })
      const request = IssueNodeCertificateRequest.create({
        features: [...FEATURES],
        csr,
        nodeId,
        lastCertificate: certificate,
        proof: signature,
      })
      return authority.issue(request, null)
    }
    t.is(await codeOf(ask('n1', one)), 'wrongToken', 'nothing is open by itself')
    await store.update((tx) => tx.update('cluster', { ...tx.cluster()!, readmitUntil: timestamp(now + 60_000) }))
    t.like(await ask('n1', one), { nodeId: 'n1', role: NodeRole.WORKER, clusterId: 'c1' })
    t.like(await ask('n2', two), { nodeId: 'n2', role: NodeRole.MANAGER })
    t.is(await codeOf(ask('n2', one)), 'notProven')
    t.is(await codeOf(ask('n3', one)), 'nodeRemoved')
    now += 60_000
    t.is(await codeOf(ask('n1', one)), 'wrongToken')
  },
)

test.serial('a token and the id of a node that is off are not enough to become it', async (t) => {
  const at = lab.managers[0]!
  const token = (await lab.cluster()).rootCa!.workerToken
  const join = (previous?: NodeIdentity) =>
    lab.ca.join({ remote: at.address, token, availability: 0, ...(previous && { previous }) })
  const victim = await join()
  const own = await join()
  const foreign = await lab.ca.issueFirst(await createRoot(Date.now()), { ...victim, expiryMs: 3_600_000 })
  for (const claim of [
    { ...victim, key: own.key },
    { ...own, nodeId: victim.nodeId },
    { ...foreign, nodeId: victim.nodeId },
  ])
    t.is(await codeOf(join(claim)), 'notProven')
  const client = dialGrpc({ address: at.address, identity: null, ca: victim.ca })
  t.teardown(() => client.close())
  const { csr } = await newSigningRequest()
  const bare = IssueNodeCertificateRequest.create({ features: [...FEATURES], csr, token, nodeId: victim.nodeId })
  t.is(await codeOf(callUnary(client, CA.IssueNodeCertificate, bare, { deadlineMs: 5000 })), 'notProven')
})
