import test from 'ava'
import { nullLogger } from '../../../src/common/index.js'
import type { SegmentStore } from '../../../src/manager/history/index.js'
import { type ClusterStatus, QUORUM_LOST } from '../../../src/manager/problems/index.js'
import { EntryFolder } from '../../../src/manager/timeline/fold.js'
import { Recorder } from '../../../src/manager/timeline/recorder.js'
import { leadingStore } from '../support/cluster.js'
import { FakeClock } from '../support/fake-clock.js'

test('an entry does not replace one of the same time from before a restart', async (t) => {
  const clock = new FakeClock()
  const { store } = leadingStore(clock)
  const modules = { store, clock, history: {} as SegmentStore, logger: nullLogger, selfId: () => 'm1' }
  const folder = new EntryFolder([])
  const since = { sinceMs: clock.now(), observedMs: clock.monotonic() }
  const problem = { ...since, key: 'k', incidentKey: 'k', kind: QUORUM_LOST, subject: { type: 'swarm', name: '' } }
  for (const cause of ['before', 'after']) {
    const recorder = new Recorder(modules, { add: (occurrence) => void folder.add(occurrence), flush: async () => {} })
    await clock.advance(10_000)
    recorder.observeStatus({ isCurrent: false, problems: [{ ...problem, cause }] } as unknown as ClusterStatus)
  }
  t.is(folder.changedRecords().length, 2)
})
