import test from 'ava'
import {
  DiskConsumer,
  DiskStatus,
  DiskConsumerKind as Kind,
  Node,
  NodeDescription,
  TimelineEntry,
  TimelineProblem,
} from '#proto'
import { problems } from '../../../src/api/access/filters.js'
import type { Scope } from '../../../src/api/access/scope.js'
import { withVisibleCause } from '../../../src/api/access/timeline.js'
import { diskProblems, type Problem, type ReadView } from '../../../src/manager/index.js'
import { quorumProblems } from '../../../src/manager/problems/swarm-rules.js'
import type { RaftNodeStatus } from '../../../src/raft/index.js'

const VOLUME = { kind: Kind.CONSUMER_VOLUME, volume: 'pgdata', service: 'db', container: 'db.1.x', bytes: 4e9 }
const IMAGES = { kind: Kind.CONSUMER_IMAGES, bytes: 2e9 }

const fullDisk = (...consumers: Partial<DiskConsumer>[]): DiskStatus =>
  DiskStatus.create({
    path: '/data',
    isNearlyFull: true,
    isFull: true,
    consumers: consumers.map((c) => DiskConsumer.create(c)),
  })
const problemOf = (...consumers: Partial<DiskConsumer>[]): Problem =>
  diskProblems({ type: 'node', name: 'm1' }, fullDisk(...consumers)).at(-1)!

test('the problem of a disk names what takes the space, and proposes only what would free some', (t) => {
  const { cause, remedy } = problemOf(VOLUME, IMAGES)
  t.regex(cause, /it holds volume pgdata of service db \(4GB\), images \(2GB\)$/)
  t.regex(remedy, /shoal service rm db, then shoal volume rm pgdata/)
  t.notRegex(remedy, /prune/)
  t.regex(
    problemOf(VOLUME, { ...IMAGES, reclaimableBytes: 1e9 }).remedy,
    /^on m1, free 1GB with shoal image prune --all/,
  )
  t.notRegex(problemOf({ ...VOLUME, kind: Kind.CONSUMER_SIZED_VOLUME }).remedy, /delete files/)
  t.regex(remedy, /shoal service stop db/)
  t.notRegex(problemOf({ ...VOLUME, volume: 'shop_data.group' }).remedy, / rm /)
  t.regex(problemOf({ ...VOLUME, volume: 'a; b' }).remedy, /volume rm a__b,/)
})

test('a user of some stacks is not told what takes the space', (t) => {
  const { kind, cause, remedy } = problemOf(VOLUME)
  const entry = TimelineEntry.create({ subjectType: 'node', message: cause, problem: TimelineProblem.create({ kind }) })
  for (const seesAll of [true, false]) {
    const scope = { sees: () => seesAll } as unknown as Scope
    const [shown] = problems(
      [{ Kind: kind, Subject: { Type: 'node', Name: 'm1' }, Cause: cause, Remedy: remedy }],
      scope,
    )
    for (const json of [shown, withVisibleCause(entry, scope)]) t.is(JSON.stringify(json).includes('pgdata'), seesAll)
  }
})

test('a lost quorum names the missing managers with full disks, and proposes no recovery for them', (t) => {
  const members = [1, 2, 3].map((raftId) => ({ raftId, nodeId: `m${raftId}`, address: '', reachable: false }))
  const withFull = (...full: string[]): Problem[] => {
    const get = (_: string, id: string): Node =>
      Node.create({ id, description: NodeDescription.create({ disk: full.includes(id) ? fullDisk(VOLUME) : null }) })
    const view = { get, cluster: () => null } as Pick<ReadView, 'get' | 'cluster'>
    return quorumProblems({ raftId: 3, members } as unknown as RaftNodeStatus, view, 0)
  }
  const [lost, ...disks] = withFull('m1', 'm2')
  t.regex(lost!.cause, /m1, m2 last reported a full disk/)
  t.regex(disks[0]!.remedy, /^on m1, run shoal stop db.1.x, then delete files in volume pgdata \(/)
  t.notRegex(lost!.remedy, /recover/)
  t.deepEqual(
    disks.map((p) => `${p.kind} ${p.subject.name}`),
    ['disk_unwritable m1', 'disk_unwritable m2'],
  )
  t.regex(withFull('m1')[0]!.remedy, /^free at least 64 MiB on m1: .*recover, which discards/)
  t.regex(withFull()[0]!.remedy, /^start or reconnect/)
})
