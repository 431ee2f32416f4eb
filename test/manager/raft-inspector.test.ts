// What `shoal swarm raft` reads from real members: an encrypted and compacted log, and managers that do not report.
import test from 'ava'
import {
  AnySpec,
  CreateRequest,
  ObjectKind,
  RaftInspection,
  RemoveRequest,
  SecretSpec,
  StoreAction,
  StoreActionKind,
  Task,
  UpdateRequest,
} from '#proto'
import { raftLogJson, raftManagersJson } from '../../src/api/convert/raft.js'
import { raftText } from '../../src/cli/swarm/raft.js'
import { runAtOnce, ShoalError, systemClock, unavailable } from '../../src/common/index.js'
import type { InspectedManager } from '../../src/manager/index.js'
import { CHANGES_MAX, EntrySummarizer } from '../../src/manager/raft-entries.js'
import { createStore } from '../../src/manager/store/index.js'
import { until } from '../support/until.js'
import { type LabManager, ManagerLab } from './lab.js'

const createSecret = async ({ manager }: LabManager, name: string): Promise<string> => {
  const secret = SecretSpec.create({ annotations: { name, labels: {} }, data: Buffer.from('planted') })
  return (await manager.control.create(CreateRequest.create({ spec: AnySpec.create({ secret }) }))).object!.secret!.id
}

const changesIn = ({ entries }: RaftInspection): string[] =>
  entries.flatMap(({ changes }) => changes.map(({ action, kind, name }) => `${action} ${kind} ${name}`))

test('an encrypted log is listed after a compaction, and after a restart without a quorum', async (t) => {
  t.timeout(120_000)
  const lab = await ManagerLab.create(1)
  t.teardown(() => lab.close())
  const m = lab.managers[0]!
  const { id, meta, spec } = await lab.cluster()
  const raft = { ...spec!.raft!, snapshotInterval: 10 }
  const cluster = { ...spec!, raft, autoLockManagers: true }
  await m.manager.control.update(
    UpdateRequest.create({
      kind: ObjectKind.KIND_CLUSTER,
      id,
      version: meta!.version,
      spec: AnySpec.create({ cluster }),
    }),
  )
  await until('the log is encrypted', () => lab.isLocked(m))
  const old = await createSecret(m, 'old')
  let count = 0
  await until('the log is compacted', async () => {
    for (let i = 0; i < 100; i++) await createSecret(m, `s${count++}`)
    return !changesIn(await m.manager.raftInspector.own(1000)).includes('create secret old')
  })
  await m.manager.control.remove(RemoveRequest.create({ kind: ObjectKind.KIND_SECRET, id: old }))
  const compacted = await m.manager.raftInspector.own(1000)
  const { firstIndex, lastIndex, snapshotIndex, entries } = compacted
  t.true(1 < firstIndex && firstIndex <= snapshotIndex)
  t.deepEqual([entries[0]!.index, entries.length], [firstIndex, lastIndex - firstIndex + 1])
  t.true(changesIn(compacted).includes('remove secret old'))
  t.false(Buffer.from(RaftInspection.encode(compacted)).includes('planted'))

  const other = await lab.join()
  const unlockKey = await m.manager.unlockKey()
  const [own, remote] = await m.manager.raftInspector
    .all(other.identity.nodeId, 1000)
    .then((all) => [m, other].map((at) => all.find(({ member }) => member.nodeId === at.identity.nodeId)!.result))
  t.like(own, { role: 'leader', entries: [], followers: [{ nodeId: other.identity.nodeId }] })
  t.true(changesIn(remote as RaftInspection).includes(`add-voter manager ${other.identity.nodeId}`))

  await other.manager.stop()
  await m.manager.stop()
  await lab.restart(m, { unlockKey })
  const results = (await m.manager.raftInspector.all(m.identity.nodeId, 1000)).map(({ result }) => result)
  t.is(results.filter((result) => result instanceof ShoalError).length, 1)
  const alone = results.find((result) => !(result instanceof ShoalError)) as RaftInspection
  t.is(alone.leader, null)
  t.true(changesIn(alone).includes(`create secret s${count - 1}`))

  await m.manager.stop()
  await lab.restart(m, { unlockKey, force: true })
  const member = `manager ${other.identity.nodeId}`
  t.deepEqual(
    changesIn(await m.manager.raftInspector.own(1000)).filter((change) => change.endsWith(member)),
    ['add-learner', 'add-voter', 'remove'].map((action) => `${action} ${member}`),
  )
})

test('a large entry is cut short, and an entry that is not committed is marked', (t) => {
  const action = StoreAction.create({ kind: StoreActionKind.STORE_REMOVE, task: Task.create({ id: 'a\x1b' }) })
  const entries = runAtOnce(
    new EntrySummarizer(createStore({ clock: systemClock })).summarize([
      { index: 1, term: 1, actions: [], memberChanges: [] },
      { index: 2, term: 1, actions: Array.from({ length: CHANGES_MAX + 7 }, () => action), memberChanges: [] },
    ]),
  )
  const Log = raftLogJson('m1', RaftInspection.create({ firstIndex: 1, lastIndex: 2, commitIndex: 1, entries }), String)
  const text = raftText({ Role: '', Term: 1, CommitIndex: 1, AppliedIndex: 1, LeaderAddr: '', Managers: [], Log })
  t.regex(text, /\n1 +1 +yes +no-op .*\n(2 +1 +no +remove +task +a\\x1b\n){100}2 +1 +no .*\(7 more\)\n$/)
})

test('a manager that does not answer has only what the leader knows of it', (t) => {
  const member = (nodeId: string) => ({ raftId: 1, nodeId, address: `${nodeId}:2377`, learner: false })
  const managersOf = (...results: InspectedManager['result'][]) =>
    raftManagersJson(
      results.map((result, i) => ({ member: member(`m${i + 1}`), result })),
      String,
    )
  const followers = ['m2', 'm3'].map((nodeId) => ({ nodeId, matchIndex: 9, isReachable: nodeId === 'm2' }))
  const leader = RaftInspection.create({ role: 'leader', term: 4, leader: member('m1'), followers })
  const follower = RaftInspection.create({ role: 'follower', term: 4, leader: member('m1') })
  t.like(managersOf(leader, follower, unavailable('grpc4', 'Deadline exceeded')), [
    { State: 'up', Role: 'leader', Error: undefined },
    { State: 'up', Role: 'follower', Term: 4, Leader: 'm1', MatchIndex: 9 },
    { State: 'unreachable', Role: undefined, MatchIndex: 9, Error: 'it did not answer in time' },
  ])
  const own = { Role: 'follower', Term: 5, CommitIndex: 9, AppliedIndex: 8, LeaderAddr: 'm3:2377' }
  t.regex(raftText(own), /\nself +up +follower +5 +- +9 +8 +m3:2377\n$/)
})
