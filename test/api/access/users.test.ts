// The life of a user's credential, on a cluster of three managers.
import { once } from 'node:events'
import { createConnection, createServer } from 'node:net'
import { connect } from 'node:tls'
import test from 'ava'
import { Cluster, User } from '#proto'
import { systemClock } from '../../../src/common/index.js'
import { UserDirectory } from '../../../src/manager/access/directory.js'
import { accessProblems } from '../../../src/manager/access/problems.js'
import type { ReadView, Store } from '../../../src/manager/index.js'
import { type LabManager, ManagerLab } from '../../manager/lab.js'
import { freePort } from '../../support/free-port.js'
import { until } from '../../support/until.js'
import { Client, closed, ManagerApi } from './kit.js'

const DAY_MS = 86_400_000
const HOUR_NANOS = 3600e9
let lab: ManagerLab
let leader: ManagerApi
let follower: ManagerApi
let followerManager: LabManager
let port: number

test.before(async () => {
  // These managers send no heartbeats, and `access enable` does not wait for a manager that is down.
  lab = await ManagerLab.create(3, { dispatcherHeartbeatPeriod: HOUR_NANOS })
  leader = await ManagerApi.start(lab.leader()!)
  followerManager = lab.followers()[0]!
  follower = await ManagerApi.start(followerManager)
  port = await freePort()
})
test.after.always(async () => {
  await Promise.all([leader?.close(), follower?.close()])
  await lab.close()
})

const viewerOf = (Name: string): object => ({ Name, Role: 'viewer', Stacks: ['shop'] })
const refusal = async (client: Client): Promise<string> => {
  const { status, json } = await client.call('GET', '/shoal/whoami')
  return `${status} ${json.message}`
}

test.serial('a manager reports a port that is in use, and listens when it is free', async (t) => {
  t.regex((await leader.root.call('POST', '/shoal/users', viewerOf('early'))).text, /run `shoal access enable` first/)
  t.regex((await leader.root.call('POST', '/shoal/access/enable', {})).text, /--name/)
  t.regex((await leader.root.call('POST', '/shoal/access/enable', { Names: ['tcp://a'] })).text, /without scheme/)
  const other = createServer().listen(port)
  t.teardown(() => other.close())
  await once(other, 'listening')
  // The managers share one network namespace, so only one of them can listen.
  follower.serveUsers()
  await leader.root.ok('POST', '/shoal/access/enable', { SSHOnly: true })
  const reports = lab.managers.filter((m) => m !== followerManager).map(reportListener)
  const { Managers } = await leader.root.ok('POST', '/shoal/access/enable', { Names: ['127.0.0.1'], Port: port })
  await Promise.all(reports)
  t.deepEqual(Managers.map((m: { Error: string }) => m.Error).filter(Boolean), [`port ${port} is in use`])
  t.regex((await leader.root.call('GET', '/shoal/status')).text, /access_listener_failed/)
  other.close()
  await until('it listens', acceptsConnections)
  await until('it says so', async () => !(await leader.root.call('GET', '/shoal/access')).text.includes('failed'))
})

async function acceptsConnections(): Promise<boolean> {
  const socket = createConnection(port, '127.0.0.1')
  try {
    await once(socket, 'connect')
    return true
  } catch {
    return false
  } finally {
    socket.destroy()
  }
}

/** Reports for a manager that has no listener in this test, once the settings have a port. */
async function reportListener({ manager }: LabManager): Promise<void> {
  const { access } = manager.features
  const state = () => access.directory.view().cluster()?.access
  await until('there is a port', () => state()?.port)
  await access.reportListener(state()!.generation, '')
}

test.serial('whoami names the user of a certificate, and no user on the local socket', async (t) => {
  const ann = await leader.withKey('/shoal/users', { ...viewerOf('ann'), ExpiresInSeconds: 0 })
  t.deepEqual(await ann.ok('GET', '/shoal/whoami'), { User: 'ann', Role: 'viewer', Stacks: ['shop'], Expires: null })
  t.deepEqual(await leader.root.ok('GET', '/shoal/whoami'), { User: '', Role: 'admin', Stacks: [], Expires: null })
  for (const path of ['/swarm', '/shoal/users', '/shoal/access'])
    t.notRegex(JSON.stringify(await leader.root.ok('GET', path)), /PRIVATE KEY/)
  t.is((await lab.cluster()).access, null)
})

test.serial("the listener refuses a node's certificate, and a client without one", async (t) => {
  const { key, cert } = lab.managers[0]!.identity
  for (const identity of [{ key, cert }, {}]) {
    const client = new Client(async () => connect({ host: '127.0.0.1', port, rejectUnauthorized: false, ...identity }))
    await t.throwsAsync(client.call('GET', '/_ping'))
  }
})

test.serial('each way to revoke a user closes its stream on another manager, and says why', async (t) => {
  const update = (body: object) => (name: string) => leader.root.ok('POST', `/shoal/users/${name}/update`, body)
  const cases: Record<string, [(name: string) => Promise<unknown>, RegExp]> = {
    removed: [(name) => leader.root.ok('DELETE', `/shoal/users/${name}`), /^401 this certificate was revoked/],
    rekeyed: [(name) => leader.withKey(`/shoal/users/${name}/update`, {}), /^401 this certificate was revoked/],
    disabled: [update({ Disabled: true }), /^401 user disabled is disabled/],
    expired: [update({ ExpiresInSeconds: 1 }), /^401 user expired expired at 20\d\d-.*--expires/],
    moved: [update({ Stacks: ['bank'] }), /^200/],
  }
  for (const [name, [revoke, message]] of Object.entries(cases)) {
    const client = await leader.withKey('/shoal/users', viewerOf(name))
    const stream = await client.open('GET', '/shoal/changes')
    t.is(stream.statusCode, 200)
    await Promise.all([closed(stream), revoke(name)])
    t.regex(await refusal(client), message)
  }
  await leader.root.ok('POST', '/shoal/users/expired/update', { ExpiresInSeconds: 60 })
  await until('it is extended', async () => (await refusal(follower.as('expired'))).startsWith('200'))
})

test.serial('a removed name that is used again does not admit the old key', async (t) => {
  const old = await leader.withKey('/shoal/users', viewerOf('bob'))
  await leader.root.ok('DELETE', '/shoal/users/bob')
  const current = await leader.withKey('/shoal/users', viewerOf('bob'))
  await current.ok('GET', '/_ping')
  t.regex(await refusal(old), /^401/)
})

test.serial('a client that is newer than the daemon is told why its user is refused', async (t) => {
  const client = await leader.withKey('/shoal/users', viewerOf('dan'))
  t.regex((await client.call('GET', '/v1.99/services')).text, /client version 1.99 is too new/)
  await leader.root.ok('DELETE', '/shoal/users/dan')
  // The client is connected to a follower, which applies the removal a moment later.
  await followerManager.manager.features.access.directory.catchUp()
  t.regex(await refusal(client), /^401/)
  t.regex((await client.call('GET', '/v1.99/services')).text, /this certificate was revoked/)
})

test.serial('a bound connection cannot change its user, and an unknown user is refused', async (t) => {
  await leader.root.ok('POST', '/shoal/users', { Name: 'boss', Role: 'admin' })
  await follower.as('boss').ok('GET', '/shoal/users')
  t.is((await follower.as('boss').call('POST', '/shoal/access/bind?user=ann')).status, 403)
  t.regex(await refusal(follower.as('nobody')), /^401 user nobody does not exist/)
  await t.throwsAsync(follower.as('').dial(), { message: /failed to connect as user ""/ })
})

test.serial('invalid users are refused with the remedy', async (t) => {
  const cases: [object, RegExp][] = [
    [viewerOf('ann'), /already exists/],
    [viewerOf('Ann Lee'), /invalid user name/],
    [{ Name: 'a' }, /--role/],
    [{ Name: 'a', Role: 'root' }, /use viewer, deployer or admin/],
    [{ Name: 'a', Role: 'deployer' }, /--stack/],
    [{ Name: 'a', Role: 'admin', Stacks: ['shop'] }, /cannot be limited/],
    [{ Name: 'a', Role: 'admin', Stack: 'shop' }, /unknown field/],
    [{ ...viewerOf('a'), Stacks: ['sh*op'] }, /invalid stack name/],
    [{ ...viewerOf('a'), ExpiresInSeconds: -1 }, /expiry/],
    [{ ...viewerOf('a'), PublicKey: 'AAAA' }, /ECDSA P-256/],
  ]
  for (const [body, message] of cases) t.regex((await follower.root.call('POST', '/shoal/users', body)).text, message)
})

test.serial('disable closes streams and the port, and keeps the users', async (t) => {
  const client = await leader.withKey('/shoal/users', viewerOf('eve'))
  const stream = await follower.as('eve').open('GET', '/shoal/changes')
  await Promise.all([closed(stream), leader.root.ok('POST', '/shoal/access/disable')])
  t.regex(await refusal(follower.as('eve')), /^401 user access is disabled/)
  await until('the port is closed', () =>
    client.call('GET', '/_ping').then(
      () => false,
      () => true,
    ),
  )
})

const viewWith = (...users: Partial<User>[]): ReadView => {
  const access = { isEnabled: true, users: users.map((u) => User.create(u)), listeners: [] }
  return { cluster: () => Cluster.create({ access: access as never }), list: () => [] } as unknown as ReadView
}

test('without a quorum, users are refused after 10 s', async (t) => {
  let nowMs = 0
  let hasQuorum = true
  const directory = new UserDirectory({
    clock: { ...systemClock, monotonic: () => nowMs },
    store: { view: () => viewWith({ name: 'ann' }) } as Store,
    readBarrier: () => (hasQuorum ? Promise.resolve() : Promise.reject(new Error('no leader'))),
  })
  const ann = { kind: 'name', name: 'ann' } as const
  await directory.authenticate(ann)
  await t.throwsAsync(directory.authenticate({ kind: 'certificate', fingerprint: '' }), { code: 'unknownUser' })
  hasQuorum = false
  nowMs = 10_000
  t.is((await directory.authenticate(ann)).name, 'ann')
  nowMs = 10_001
  t.like(directory.check(ann), { code: 'noQuorum' })
  await t.throwsAsync(directory.authenticate(ann), { code: 'noQuorum' })
  hasQuorum = true
  t.is((await directory.authenticate(ann)).name, 'ann')
})

test('a user is a problem from 14 days before the expiry', (t) => {
  const view = viewWith({ name: 'ci', expiresMs: 100 * DAY_MS }, { name: 'forever' })
  const at = (day: number): string[] =>
    accessProblems(view, day * DAY_MS).map((p) => `${p.kind} ${p.subject.name} ${p.cause}`)
  t.deepEqual(at(85), [])
  t.deepEqual(at(86), ['user_expiring ci expires at 1970-04-11T00:00:00Z'])
  t.deepEqual(at(101), ['user_expiring ci expired at 1970-04-11T00:00:00Z'])
})
