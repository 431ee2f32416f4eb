import { AuditEvent, type Caller, EnableAccessRequest, RegistryLogin, UserRequest, UserRole } from '#proto'
import { isKind, newObjectId } from '../../../../src/common/index.js'
import { USER_ACTIONS } from '../../../integration/operations/shared/actions.js'
import type { UserDriver } from '../../../integration/operations/shared/driver.js'
import { deployer, deployStack, expectEffect, serviceSpec, updateService } from '../commands.js'
import type { StepContext, Workload } from '../contract.js'
import { sharedActions } from '../driver.js'
import type { Simulation } from '../simulation.js'
import { WEB } from './application.js'
import { release } from './releases.js'

const ANN = deployer('ann', 'blog')

export const createUser = (sim: Simulation, { user: name, role, stacks }: Caller) =>
  sim.call(({ features }) => features.access.create(UserRequest.create({ name, role, stacks })))

const userDriver = ({ sim }: StepContext): UserDriver => ({
  create: (name) => createUser(sim, { ...deployer(name, '*'), role: UserRole.VIEWER }),
  remove: (name) => sim.call(({ features }) => features.access.remove(name)),
  exists: async (name) =>
    JSON.stringify(await sim.call(({ features }) => features.access.status())).includes(`"${name}"`),
})

async function deployAsUser({ sim, rng }: StepContext): Promise<void> {
  await updateService(sim, WEB, (spec) => spec, ANN).then(
    () => sim.fail('access', 'a deployer has changed a service of another stack'),
    (e: unknown) => (isKind(e, 'unavailable') ? Promise.reject(e) : null),
  )
  await deployStack(sim, 'blog', [serviceSpec('blog_web', { image: release(sim, rng, true) })], { caller: ANN })
}

async function audit(context: StepContext): Promise<void> {
  const { sim } = context
  const entry = AuditEvent.create({ id: newObjectId(), timeMs: sim.clock.now(), user: 'ann', action: 'service update' })
  await sim.call(({ features }) => features.audit.commit(entry))
  const entries = await sim.call(async ({ features }) => {
    await features.audit.catchUp()
    return features.audit.list({ user: 'ann', stack: '', sinceMs: 0 })
  })
  expectEffect(context, entries.filter(({ id }) => id === entry.id).length === 1, 'the entry is not listed once')
}

async function logIn(context: StepContext): Promise<void> {
  const { sim } = context
  const registry = `registry${sim.next('registry')}.test`
  const isStored = () =>
    sim
      .view()
      .cluster()!
      .registryLogins.some((login) => login.registry === registry)
  await sim.call(({ features }) =>
    features.registries.login(RegistryLogin.create({ registry, username: 'ci', password: 'secret' })),
  )
  expectEffect(context, isStored(), 'the login is not stored')
  await sim.call(({ features }) => features.registries.logout(registry))
  expectEffect(context, !isStored(), 'the login is still stored')
}

export const access: Workload = {
  features: ['access', 'stackPolicy', 'audit', 'registries'],
  async setUp(sim) {
    await sim.call(({ features }) => features.access.enable(EnableAccessRequest.create({ isSshOnly: true })))
    await createUser(sim, ANN)
  },
  actions: [
    ...sharedActions(USER_ACTIONS, (context) => ({ users: userDriver(context) })),
    { name: 'deploy as user', run: deployAsUser },
    { name: 'audit', run: audit },
    { name: 'log in', run: logIn },
  ],
}
