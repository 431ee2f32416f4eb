// Changes of two services that belong to no stack: a replicated one with a secret, and a global one.

import {
  AnySpec,
  ObjectKind,
  OperateRequest,
  SecretReference,
  SecretSpec,
  ServiceAction,
  UpdateConfig,
  UpdateFailureAction,
  UpdateOrder,
  UpdateRequest,
} from '#proto'
import { intBetween, isKind } from '../../../../src/common/index.js'
import { pick } from '../../../integration/operations/generator.js'
import { SECRET_ACTIONS } from '../../../integration/operations/shared/actions.js'
import {
  annotations,
  create,
  createService,
  expectEffect,
  requireService,
  SECOND,
  untilAvailable,
  updateService,
  withImage,
} from '../commands.js'
import type { StepContext, Workload } from '../contract.js'
import { sharedActions } from '../driver.js'
import { release } from './releases.js'

const NAMES = ['api', 'api', 'agent']
const { FAILURE_PAUSE, FAILURE_ROLLBACK, FAILURE_CONTINUE } = UpdateFailureAction
const secret = (value: string) => SecretSpec.create({ annotations: annotations('token'), data: Buffer.from(value) })

function update({ sim, rng }: StepContext, isGood: boolean): Promise<unknown> {
  const [name, image] = [pick(rng, NAMES), release(sim, rng, isGood)]
  const config = UpdateConfig.create({
    parallelism: pick(rng, [0, 1, 2]),
    delay: pick(rng, [0, 0, 2]) * SECOND,
    monitor: pick(rng, [5, 10]) * SECOND,
    order: pick(rng, [UpdateOrder.STOP_FIRST, UpdateOrder.START_FIRST]),
    failureAction: pick(rng, [FAILURE_PAUSE, FAILURE_ROLLBACK, FAILURE_ROLLBACK, FAILURE_CONTINUE]),
  })
  return updateService(sim, name, (spec) => ({ ...withImage(spec, image), update: config }))
}

/** For the service, or one of its tasks. */
function operate({ sim, rng }: StepContext): (action: ServiceAction) => Promise<void> {
  const serviceId = requireService(sim, pick(rng, NAMES)).id
  const task = pick(rng, [null, pick(rng, sim.view().tasksOfService(serviceId))])
  const places = task ? [String(task.slot || task.nodeId)] : []
  return (action) => sim.call(({ control }) => control.operate(OperateRequest.create({ serviceId, action, places })))
}

async function updateSecret({ sim }: StepContext, value: string): Promise<string[]> {
  const { id, meta } = sim.view().byName('secret', 'token')!
  let isUsed = false
  const stop = sim.onCommit(({ events }) => {
    for (const { kind, object } of events)
      if (kind === 'service')
        for (const { secretId } of object.spec!.task!.container!.secrets)
          isUsed ||= Buffer.from(sim.view().get('secret', secretId)?.spec?.data ?? []).toString() === value
  })
  const spec = AnySpec.create({ secret: secret(value) })
  const request = UpdateRequest.create({
    kind: ObjectKind.KIND_SECRET,
    id,
    version: meta!.version,
    spec,
    newData: true,
  })
  const send = (spec: AnySpec): Promise<unknown> => sim.call(({ control }) => control.update({ ...request, spec }))
  try {
    await send(AnySpec.create({ secret: secret(`${value}\0`) })).then(
      () => sim.fail('secrets', 'a value that cannot be a variable was accepted'),
      (e: unknown) => (isKind(e, 'invalid') ? null : Promise.reject(e)),
    )
    await send(spec)
  } finally {
    stop()
  }
  return isUsed ? [] : ['api']
}

export const services: Workload = {
  features: ['labels', 'secretEnv'],
  async setUp(sim) {
    const { id } = (await create(sim, { secret: secret('value0') })).object!.secret!
    const target = { name: 'token', uid: '0', gid: '0', mode: 0o444 }
    const secrets = [SecretReference.create({ secretId: id, secretName: 'token', target })]
    await createService(sim, 'api', {
      replicas: 3,
      container: { secrets, labels: { 'shoal.secret-env': 'TOKEN=token' } },
    })
    await createService(sim, 'agent', { mode: { global: {} } })
    for (const name of NAMES) await untilAvailable(sim, name)
  },
  actions: [
    { name: 'update service', run: (context) => update(context, true) },
    { name: 'bad update', run: (context) => update(context, false) },
    {
      name: 'roll back service',
      run: ({ sim, rng }) => updateService(sim, pick(rng, NAMES), { rollback: true, toStable: rng.random() < 0.5 }),
    },
    {
      name: 'scale service',
      run: ({ sim, rng }) =>
        updateService(sim, 'api', (s) => ({
          ...s,
          mode: { ...s.mode!, replicated: { replicas: intBetween(rng, 0, 6) } },
        })),
    },
    { name: 'restart service', run: async (context) => operate(context)(ServiceAction.SERVICE_RESTART) },
    {
      name: 'stop service',
      async run(context) {
        const send = operate(context)
        await send(ServiceAction.SERVICE_STOP)
        await context.sim.clock.sleep(context.step.durationS * 1000)
        await send(ServiceAction.SERVICE_START)
      },
    },
    ...sharedActions<'secret'>(SECRET_ACTIONS, (context) => ({
      secret: { update: (value) => updateSecret(context, `${value}.${context.sim.next('secret')}`) },
    })),
    {
      name: 'change label',
      async run(context) {
        const key = pick(context.rng, ['team', 'shoal.owner'])
        const { warnings } = await updateService(context.sim, 'api', (s) => ({
          ...s,
          annotations: annotations('api', { [key]: 'false' }),
        }))
        expectEffect(
          context,
          key === 'team' || warnings.some((text) => text.includes(key)),
          `nothing says that ${key} is ignored`,
        )
      },
    },
  ],
  checks: [
    {
      name: 'secrets',
      start: (sim, fail) =>
        sim.containerStarted.on((c) => c.secrets.includes('') && fail(`${c.service} has started without its secret`)),
    },
  ],
}
