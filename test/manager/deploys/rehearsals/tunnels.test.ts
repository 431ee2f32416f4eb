// Which services with connections to the outside start only at the release, and what the result says about the others.
import test from 'ava'
import {
  ContainerSpec,
  Cutover,
  Deployment,
  DeploymentStep,
  Mount,
  MountType,
  ProjectDeployment,
  Rehearsal,
  RehearsalResult,
  ServiceSpec,
  StepAction,
  TaskSpec,
} from '#proto'
import { rehearsalText } from '../../../../src/manager/deploys/rehearsals/rehearsal-result.js'
import { planTunnels, type TunnelInput } from '../../../../src/manager/deploys/rehearsals/tunnels.js'

const spec = (name: string, container: Partial<ContainerSpec> = {}, labels = {}): ServiceSpec =>
  ServiceSpec.create({
    annotations: { name, labels },
    task: TaskSpec.create({ container: ContainerSpec.create(container) }),
  })
const step = (name: string, change: Partial<DeploymentStep> = {}): DeploymentStep =>
  DeploymentStep.create({ name, action: StepAction.STEP_KEEP, ...change })
const mounting = (mount: Partial<Mount>): Partial<TunnelInput> => ({
  specs: [spec('web'), spec('tunnel', { mounts: [Mount.create(mount)] })],
})
const NONE = { outbound: [], inbound: [], unknown: [] }
const INPUT: TunnelInput = {
  connections: { ...NONE, outbound: ['tunnel'] },
  specs: [spec('web'), spec('tunnel')],
  steps: [step('web', { action: StepAction.STEP_UPDATE }), step('tunnel')],
  hasSetting: true,
}
const JOINS_TUNNEL = { host: { compose: { networkService: 'tunnel' } } } as Partial<ContainerSpec>

/** Each case has the deferred services, those that the warning names, and its difference from `INPUT`. */
const CASES: Record<string, [string, string, Partial<TunnelInput>]> = {
  'an unchanged tunnel': ['tunnel', '', {}],
  'no connections': ['', '', { connections: NONE }],
  'no setting': ['', 'tunnel', { hasSetting: false }],
  'two connected services': ['tunnel', 'web', { connections: { ...NONE, outbound: ['web', 'tunnel'] } }],
  'a changed tunnel': ['', 'tunnel', { steps: [step('tunnel', { action: StepAction.STEP_UPDATE })] }],
  'a removed tunnel': ['', '', { specs: [spec('web')] }],
  'a tunnel with a volume': ['', 'tunnel', mounting({ type: MountType.VOLUME })],
  'a tunnel with a read-only volume': ['tunnel', '', mounting({ type: MountType.VOLUME, readonly: true })],
  'a tunnel with a tmpfs': ['tunnel', '', mounting({ type: MountType.TMPFS })],
  'a tunnel with a domain': ['', 'tunnel', { specs: [spec('tunnel', {}, { 'shoal.domain': 'a.internal:80' })] }],
  'a job': ['', 'tunnel', { specs: [{ ...spec('tunnel'), mode: { replicatedJob: {} } } as ServiceSpec] }],
  'a tunnel that tasks connect to': ['', 'tunnel', { connections: { ...INPUT.connections, inbound: ['tunnel'] } }],
  'a tunnel in depends_on': [
    '',
    'tunnel',
    { steps: [step('web', { dependencies: [{ name: 'tunnel', condition: 'service_started', isOptional: false }] })] },
  ],
  'a tunnel with a shared namespace': ['', 'tunnel', { specs: [spec('web', JOINS_TUNNEL), spec('tunnel')] }],
  'a node that does not answer': ['', 'tunnel', { connections: { ...NONE, unknown: ['tunnel'] } }],
}

for (const [title, [deferred, warned, change]] of Object.entries(CASES))
  test(`the plan of a cutover with ${title}`, (t) => {
    const { deferredServices, outboundServices, warnings } = planTunnels({ ...INPUT, ...change })
    t.deepEqual([deferredServices.join(), outboundServices.join()], [deferred, warned])
    t.deepEqual(
      warnings.map(({ Message }) => [
        /if they reach (\w+) /.exec(Message)?.[1],
        Message.includes('protect --rehearse'),
      ]),
      warned ? [[warned, change.hasSetting === false]] : [],
    )
  })

test('the result of an undo denies requests only if no service has connected to the outside', (t) => {
  for (const unrestoredVolumes of [[], ['cache']]) {
    const textOf = (outboundServices: string[]): string => {
      const [result, cutover] = [RehearsalResult.REHEARSAL_UNDONE_WITH_DATA, Cutover.create({ unrestoredVolumes })]
      const rehearsal = Rehearsal.create({ result, cutover, outboundServices })
      return rehearsalText(Deployment.create({ project: ProjectDeployment.create({ rehearsal }) }))
    }
    t.regex(textOf([]), /no request has reached/i)
    t.notRegex(textOf(['tunnel']), /no request/i)
    t.regex(textOf(['tunnel']), /If clients have reached tunnel /)
  }
})
