import test from 'ava'
import { TimelineEntry } from '#proto'
import type { Scope } from '../../src/api/access/scope.js'
import { timelineEntryFilter } from '../../src/api/access/timeline.js'

test("a stack's user sees the failed tasks of its rehearsals, and not those of other stacks", (t) => {
  const scope = { sees: (stack?: string) => stack === 'shop', stackOfService: () => undefined } as unknown as Scope
  const sees = (stack: string): boolean =>
    timelineEntryFilter(scope)(TimelineEntry.create({ kind: 'task', subjectType: 'service', stack }))
  t.deepEqual(['shop', 'shop-rehearsal-0a1f', 'bank-rehearsal-0a1f', 'shop-2'].map(sees), [true, true, false, false])
})
