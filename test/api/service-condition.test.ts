// The real command, API, manager and agent, on containers that are only pretended.

import { join } from 'node:path'
import test from 'ava'
import { AnySpec, ObjectKind, UpdateRequest } from '#proto'
import { nullLogger, systemClock, systemRng } from '../../src/common/index.js'
import { FEATURES } from '../../src/common/rules/features.js'
import { createAgent } from '../../src/worker/index.js'
import { until } from '../support/until.js'
import { FakeExecutor } from '../worker/fake-executor.js'
import { type Json, Team } from './team.js'

test('commands wait for the condition, and rollback --stable skips failed releases', async (t) => {
  t.timeout(240_000)
  const team = await Team.create(1)
  t.teardown(() => team.close())
  const { lab, at } = team
  const executor = new FakeExecutor()
  for (const image of ['bad:1', 'bad:2'])
    executor.scripts.set(image, { start: () => Promise.reject(new Error('cannot start')) })
  const agent = createAgent(
    { dir: join(lab.dir, 'worker'), scratchDir: lab.dir, nodeId: at.identity.nodeId },
    {
      clock: systemClock,
      rng: systemRng,
      logger: nullLogger,
      executor,
      identity: () => at.identity,
      managers: () => [at.address],
      onSession: () => {},
      onRemoved: () => {},
    },
  )
  const description = { ...(await executor.describe()), features: [...FEATURES] }
  executor.describe = async () => description
  await agent.start()
  t.teardown(() => agent.stop())
  const service = (line: string) => team.shoal('local', ['service', ...line.split(' ')])
  const stored = async () =>
    (await at.manager.control.get({ kind: ObjectKind.KIND_SERVICE, reference: 'web' })).object!.service!

  t.like(await service('create --name web --no-resolve-image --update-monitor 100ms --rollback-monitor 100ms good:1'), {
    status: 0,
  })
  t.like((await team.must<Json[]>('local', 'GET', '/tasks'))[0], { Status: { Stable: true } })
  t.false('Condition' in (await team.must<Json[]>('local', 'GET', '/services'))[0]!)
  t.like((await team.must<Json[]>('local', 'GET', '/services?condition=1'))[0], {
    Condition: { State: 'available', Stable: 1 },
  })
  await until('the spec is stable', async () => (await stored()).stableSpec !== null)

  const { id, meta, spec } = await stored()
  const container = { ...spec!.task!.container!, pullOptions: { registryAuth: 'hunter2' } }
  const login = AnySpec.create({ service: { ...spec!, task: { ...spec!.task!, container } } })
  await at.manager.control.update(
    UpdateRequest.create({
      kind: ObjectKind.KIND_SERVICE,
      id,
      version: meta!.version,
      spec: login,
      onlyRegistryAuth: true,
    }),
  )
  t.notRegex(JSON.stringify(await stored()), /hunter2/)

  for (const image of ['bad:1', 'bad:2'])
    t.regex(
      (await service(`update --no-resolve-image --image ${image} web`)).stderr,
      /service update paused: .*cannot start/,
    )
  t.regex((await service('inspect --pretty web')).stdout, /^Condition:\s+failed \(update_paused\)/m)
  t.like(await team.must('local', 'GET', '/services/web?condition=1'), { PreviousSpecUnstable: true })
  t.like(await service('rollback --stable web'), { status: 0 })
  t.is((await stored()).spec?.task?.container?.image, 'good:1')
  t.regex((await service('restart web.1')).stdout, /web.1 runs/)
})
