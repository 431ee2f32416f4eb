// The command of 0.5.0 translates some services differently. An unchanged checkout must not restart them.
import test from 'ava'
import { ComposeOptions, ContainerSpec, HostOptions, Service, ServiceSpec, Task, TaskSpec } from '#proto'
import { isDirty } from '../../../src/manager/objects/index.js'

const withOptions = (options: Partial<ComposeOptions>): HostOptions =>
  HostOptions.create({ compose: ComposeOptions.create(options) })

function isReplaced(before: HostOptions | null, after: HostOptions): boolean {
  const specOf = (host: HostOptions | null): TaskSpec =>
    TaskSpec.create({ container: ContainerSpec.create({ image: 'web', host }) })
  const service = Service.create({ spec: ServiceSpec.create({ task: specOf(after) }) })
  return isDirty(Task.create({ spec: specOf(before) }), service, null)
}

test('a task without Compose options stays when its service gets empty ones', (t) => {
  t.false(isReplaced(null, withOptions({})))
  t.false(isReplaced(HostOptions.create(), withOptions({})))
})

test('a task stays when its service becomes a server, and is replaced for an option of its container', (t) => {
  t.false(isReplaced(withOptions({ mayComplete: true }), withOptions({})))
  t.true(isReplaced(null, withOptions({ resolvesToSelf: true })))
})
