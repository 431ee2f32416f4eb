import test from 'ava'
import { changesText, type Revision } from '../../../src/cli/stack/history.js'
import { planRollback, type ServiceSpec, serviceText } from '../../../src/compose/stack/index.js'

const spec = (name: string, Image: string, more: Partial<ServiceSpec> = {}): ServiceSpec => ({
  ...{ Name: `s_${name}`, Labels: {}, Mode: { Replicated: { Replicas: 1 } } },
  TaskTemplate: { ContainerSpec: { Image, Env: [`PASSWORD=${Image}-secret`] } },
  ...more,
})
const job = { Mode: { ReplicatedJob: {} } }
const before = [
  spec('web', 'a'),
  spec('same', 'a'),
  spec('gone', 'a'),
  spec('agent', 'a', { Mode: { Global: {} } }),
  spec('migrate', 'a', job),
  spec('nightly', 'a', { ...job, Schedule: { Cron: '@daily' } }),
]
const after = [
  spec('web', 'b'),
  spec('same', 'a'),
  spec('new', 'a'),
  spec('agent', 'a'),
  spec('migrate', 'b', job),
  spec('nightly', 'a', { ...job, Schedule: { Cron: '@hourly' } }),
]

test('a rollback restores, creates and removes services, and runs no job', (t) => {
  const existing = after.map((s) => ({
    ...{ ID: s.Name, Version: { Index: 1 } },
    Spec: { ...s, TaskTemplate: { ...s.TaskTemplate, ForceUpdate: 7 } },
  }))
  const plan = planRollback(existing, before)
  t.deepEqual(plan.services.map(serviceText), [
    'Service s_web  Update: Env PASSWORD, Image b -> a',
    'Service s_gone  Create',
    'Service s_agent  Replace: Mode Replicated -> Global',
    'Service s_nightly  Update: Schedule',
  ])
  t.is(plan.services.at(-1)!.spec.TaskTemplate.ForceUpdate, 7)
  t.deepEqual([plan.orphans.map((s) => s.ID), plan.skipped], [['s_new'], ['s_migrate']])
})

test('the history says what changed, without the values of variables', (t) => {
  const revision = (Services: ServiceSpec[]): Revision => ({ Revision: 1, CreatedAt: '', Description: '', Services })
  t.is(
    changesText('s', revision(before.slice(0, 3)), revision(after.slice(0, 3))),
    'web: Env PASSWORD, Image a -> b; new: added; gone: removed',
  )
})
