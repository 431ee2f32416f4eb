import type { DomainJson } from '../gateway-lab.js'
import type { Declared, Release, ServiceJson, TaskJson } from './cluster-state.js'
import { pick } from './generator.js'
import { VERSIONS } from './image.js'
import type { Deployed, DomainDriver, Observed, SecretDriver, StackDriver } from './shared/driver.js'
import { DEFECTS, DEPLOY, type Defect, DOMAINS, inStack, STACK } from './stack.js'
import { deployed, hasEnded } from './state-checks.js'
import { type StepContext, tasksPath, withLocks } from './step-context.js'

const APP = inStack('app')

type Known = Pick<Declared, 'release' | 'previous' | 'token'>

/** What the stack should be is unknown from the start of a command. `work` says what it is if no other has overlapped. */
async function changeStack<T>(
  { declared, changes }: StepContext,
  work: (before: Known) => Promise<[T, Partial<Known>]>,
): Promise<Observed<T>> {
  const before = { ...declared }
  Object.assign(declared, { release: null, previous: null, token: null })
  const [result = null, known] = (await changes.observe([STACK], () => work(before))) ?? []
  Object.assign(declared, known)
  return result
}

const readStack = async ({ operator }: StepContext, release: Release | null): Promise<Deployed> =>
  deployed(release, {
    services: await operator.get<ServiceJson[]>('/services'),
    tasks: await operator.get<TaskJson[]>('/tasks'),
  })

const wantedTasks = async ({ operator }: StepContext): Promise<TaskJson[]> =>
  (await operator.get<TaskJson[]>(tasksPath(APP))).filter((task) => task.DesiredState === 'running' && !hasEnded(task))

export function stackDriver(ctx: StepContext): StackDriver {
  const { operator, rng } = ctx
  return {
    deploy: ({ isGood, rollbackOnFailure }) => deploy(ctx, isGood, rollbackOnFailure ? ['--rollback-on-failure'] : []),
    rollBack: () =>
      changeStack(ctx, async ({ release, previous = null, token }) => {
        const isOfService = previous && previous.revision === release?.revision && rng.random() < 0.5
        await operator.require(isOfService ? ['service', 'rollback', APP] : ['stack', 'rollback', STACK])
        return [await readStack(ctx, previous), previous ? { release: previous, token } : {}]
      }),
    scale: (replicas) =>
      changeStack<number | null>(ctx, async ({ release, token }) => {
        await operator.require(['service', 'scale', `${APP}=${replicas}`])
        // The deploy of a killed command may still be running.
        if (!release) return [null, {}]
        const { Spec } = await operator.get<ServiceJson>(`/services/${APP}`)
        const slots = new Set((await wantedTasks(ctx)).map((task) => task.Slot)).size
        return [Math.max(slots, Spec.Mode.Replicated!.Replicas), { release: { ...release, replicas }, token }]
      }),
  }
}

async function deploy(ctx: StepContext, isGood: boolean, flags: readonly string[]): Promise<Observed<Deployed>> {
  const { site, operator, declared, timeline, rng } = ctx
  const { version, revision, replicas } = declared.release ?? declared.requested
  const release = {
    version: (version % VERSIONS) + 1,
    revision: revision + Number(isGood && rng.random() < 0.5),
    replicas,
  }
  declared.requested = release
  const bad = {
    defect: pick(rng, Object.keys(DEFECTS) as Defect[]),
    failureAction: pick(rng, ['rollback', 'pause'] as const),
  }
  if (!isGood) timeline.add(`bad release: ${bad.defect}, failure action ${bad.failureAction}`)
  const input = site.stackFile(isGood ? release : { ...release, ...bad })
  let failure: Error | undefined
  const result = await changeStack<Deployed | null>(ctx, async (before) => {
    try {
      await operator.require([...DEPLOY, ...flags], { input })
    } catch (e) {
      // A command that says so has to leave the stack as it was.
      if (!(e as Error).message.includes('the deploy failed and was rolled back')) throw e
      failure = e as Error
      return [null, { release: before.release, token: before.token }]
    }
    return [await readStack(ctx, release), { release, previous: before.release, token: before.token }]
  })
  if (failure) throw failure
  return result
}

export const secretDriver = (ctx: StepContext): SecretDriver => ({
  update: (token) =>
    changeStack<string[] | null>(ctx, async ({ release }) => {
      await ctx.operator.require(['secret', 'update', 'token', '-'], { input: token })
      if (!release) return [null, {}]
      const { ID } = await ctx.operator.get<{ ID: string }>('/secrets/token')
      const isOutdated = ({ Spec }: TaskJson): boolean => !Spec.ContainerSpec.Secrets?.some((s) => s.SecretID === ID)
      return [(await wantedTasks(ctx)).filter(isOutdated).map((task) => task.ID), { release, token }]
    }),
})

/** The clients see the effect, which is checked at the end of the round. */
export const updateCertificate = (ctx: StepContext): Promise<void> =>
  withLocks(ctx, ['certificate'], async () => {
    const { pem, serial } = ctx.site.newCertificate()
    await ctx.operator.repeat(['secret', 'update', 'tls', '-'], { input: pem })
    ctx.declared.serial = serial
  })

export const domainDriver = ({ operator }: StepContext): DomainDriver => ({
  names: [DOMAINS.db],
  renew: async (name) => void (await operator.require(['domain', 'renew', name])),
  async certificate(name) {
    const domain = (await operator.get<DomainJson[]>('/shoal/domains')).find(({ Name }) => Name === name)
    return domain?.Error === '' ? (domain.Certificate?.Serial ?? '') : null
  },
})
