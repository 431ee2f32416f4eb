import test from 'ava'
import { Deployment, DeploymentState, Domain, IncidentMember } from '#proto'
import { STACK_LABEL } from '../../../src/common/index.js'
import { clusterMs, millis } from '../../../src/manager/objects/index.js'
import type { Problem } from '../../../src/manager/problems/index.js'
import { findWork } from '../../../src/manager/problems/work.js'
import { createStore } from '../../../src/manager/store/index.js'
import { FakeClock } from '../support/fake-clock.js'
import * as s from '../support/state.js'

const KEY = 'domain_failing/domain/wiki.test'

/** Returns what handles a failing domain whose cause has just ended. The times are minutes ago. */
function workFor(
  deployed: number,
  began: number,
  incidentKey: string,
  more: Partial<Problem> = {},
): string | undefined {
  const tx = createStore({ clock: new FakeClock(s.NOW) }).dryRun()
  const state = DeploymentState.DEPLOYMENT_SUCCEEDED
  s.all(
    s.service('wiki_web', [], { labels: { [STACK_LABEL]: 'wiki' } }),
    s.put('domain', Domain.create({ id: 'wiki.test', serviceIds: ['wiki_web'] })),
    s.earlier(deployed, s.put('deployment', Deployment.create({ id: 'd', stack: 'wiki', state, isCurrent: true }))),
  )(tx)
  const problem: Problem = {
    kind: 'domain_failing',
    subject: { type: 'domain', name: 'wiki.test' },
    cause: '',
    remedy: '',
    ...more,
  }
  const nowMs = clusterMs(tx.now)
  const member = IncidentMember.create({
    key: KEY,
    kind: problem.kind,
    sinceWallMs: millis(tx.now) - began * 60_000,
    observedMs: nowMs - began * 60_000,
    severitySinceMs: nowMs - began * 60_000,
    withoutCauseSinceMs: nowMs,
  })
  return findWork(new Map([[KEY, { problem, member, incidentKey, cause: undefined }]]), tx, tx.now).get(KEY)?.message
}

test('a deploy that has ended explains only the errors of a domain that began with it', (t) => {
  const outage = 'tasks_missing/service/wiki_web'
  t.is(workFor(2, 2, outage), 'stack wiki has just been deployed')
  t.is(workFor(4, 1, outage), undefined)
  t.is(workFor(2, 2, 'node_down/node/w1'), undefined)
})

test('a deploy explains neither errors without a cause, nor those that have lasted a minute', (t) => {
  const outage = 'tasks_missing/service/wiki_web'
  t.is(workFor(0, 0.5, KEY), undefined)
  t.is(workFor(0, 0.5, outage, { earlierErrorsMs: 15_000 }), 'stack wiki has just been deployed')
  t.is(workFor(0, 0.75, outage, { earlierErrorsMs: 15_000 }), undefined)
  t.is(workFor(0, 0, outage, { earlierErrorsMs: 60_000 }), undefined)
})
