// The stack "s" on a cluster with a fake clock. Images that begin with "bad" exit, and those with "job" complete.
import {
  Annotations,
  AnySpec,
  type Caller,
  DeployedService,
  DeploymentOptions,
  DeployRequest,
  type ServiceSpec,
  TaskState,
  UpdateConfig,
  UpdateRequest,
} from '#proto'
import { DEPLOYMENT_STATES } from '../../../../src/common/api/deployment.js'
import { nullLogger, runAtOnce, STACK_LABEL } from '../../../../src/common/index.js'
import { stackWriter } from '../../../../src/manager/control/index.js'
import { ServiceControl } from '../../../../src/manager/control/services.js'
import { RevisionRecorder } from '../../../../src/manager/deploys/deployments/recorder.js'
import { DeploymentRunner } from '../../../../src/manager/deploys/deployments/runner.js'
import { deploymentStatus } from '../../../../src/manager/deploys/deployments/status.js'
import { revisionsOf } from '../../../../src/manager/deploys/stacks/revisions.js'
import { nameOf, runningDeployment, servicesOf } from '../../../../src/manager/deploys/stacks/steps.js'
import { storedSpec } from '../../../../src/manager/deploys/stacks/stored-spec.js'
import { ADMISSIONS } from '../../../../src/manager/features.js'
import { clusterMs, equal } from '../../../../src/manager/objects/index.js'
import { MS, RUNS, type ServiceOptions, TestCluster } from '../../support/cluster.js'

export interface FileService extends ServiceOptions {
  /** The condition of each dependency, by service. A "?" at the end makes it optional. */
  readonly needs?: Record<string, string>
  readonly labels?: Record<string, string>
  readonly update?: Partial<UpdateConfig>
}
export type StackFile = Record<string, FileService>

export const annotations = (name: string, labels = {}) =>
  Annotations.create({ name: `s_${name}`, labels: { [STACK_LABEL]: 's', ...labels } })

/** Stands for the modules that only the phases of projects need. */
const unused = (): Promise<never> => Promise.reject(new Error('a stack that is no project does not need this'))

export class TestStack extends TestCluster {
  readonly client = new ServiceControl(this.store, this.clock, ADMISSIONS)
  /** The warnings of the last request. */
  warnings: string[] = []
  #runner!: DeploymentRunner

  static async create(seed = 1, admissions = ADMISSIONS): Promise<TestStack> {
    const s = new TestStack(seed)
    const modules = {
      store: s.store,
      clock: s.clock,
      logger: nullLogger,
      writer: stackWriter(s.store, s.clock, admissions),
      connectToNode: unused,
      lookUpImage: unused,
      permitImage: unused,
      selfId: () => 'm1',
      queryNodesForImage: unused,
      deploy: unused,
    }
    s.features.push({
      startLoops() {
        s.#runner = new DeploymentRunner(modules)
        return [new RevisionRecorder(modules), s.#runner]
      },
    })
    await s.init(3, { ingress: true })
    s.start()
    return s
  }

  specOf(name: string, service: FileService): ServiceSpec {
    const { image = '' } = service
    if (image.startsWith('bad')) this.behaviours.set(image, { ...RUNS, runMs: 500, end: TaskState.TASK_FAILED })
    if (image.startsWith('job')) this.behaviours.set(image, { ...RUNS, runMs: 3000 })
    const update = service.mode?.replicatedJob
      ? null
      : UpdateConfig.create({ parallelism: 1, monitor: 2000 * MS, ...service.update })
    return { ...this.serviceSpec(name, service), annotations: annotations(name, service.labels), update }
  }

  /** Builds a deploy request as the command does. */
  request(file: StackFile, options: Partial<DeploymentOptions> = {}, caller: Caller | null = null): DeployRequest {
    const services = Object.entries(file).map(([name, service]) => {
      const spec = this.specOf(name, service)
      const old = this.named(name)
      const dependencies = Object.entries(service.needs ?? {}).map(([on, condition]) => ({
        name: `s_${on}`,
        condition: `service_${condition.replace('?', '')}`,
        isOptional: condition.endsWith('?'),
      }))
      const unchangedAt = old && equal(storedSpec(old.spec!), storedSpec(spec)) ? old.meta!.version : null
      return DeployedService.create({ spec, dependencies, unchangedAt })
    })
    return DeployRequest.create({
      id: this.id('d'),
      stack: 's',
      services,
      prune: true,
      caller,
      options: DeploymentOptions.create(options),
    })
  }

  async submit(request: DeployRequest): Promise<string> {
    this.warnings = (await this.#runner.accept(request)).warnings
    await this.clock.settle()
    return request.id
  }

  begin(...args: Parameters<TestStack['request']>): Promise<string> {
    return this.submit(this.request(...args))
  }

  /** Returns the final state. */
  async deploy(...args: Parameters<TestStack['request']>): Promise<string> {
    await this.begin(...args)
    return this.finish()
  }

  async finish(): Promise<string> {
    for (let i = 0; i < 300 && runningDeployment(this.store.view(), 's'); i++) await this.clock.advance(1000)
    return this.state()
  }

  /** Updates a service as `docker stack deploy` does. */
  async change(name: string, service: FileService): Promise<void> {
    const { id, meta } = this.named(name)!
    await this.client.update(
      UpdateRequest.create({
        id,
        version: meta!.version,
        spec: AnySpec.create({ service: this.specOf(name, service) }),
      }),
    )
  }

  named = (name: string) => this.store.view().byName('service', `s_${name}`)
  status = (id = 'current') => runAtOnce(deploymentStatus(this.store.view(), 's', id, clusterMs(this.store.now())))
  state = (id = 'current'): string => DEPLOYMENT_STATES[this.status(id).deployment.state]
  revisions = () => revisionsOf(this.store.view(), 's')
  history = () =>
    this.revisions().map(
      (r) => `${r.description || 'update'}: ${['unknown', 'pending', 'succeeded', 'failed'][r.outcome]}`,
    )
  images = () =>
    Object.fromEntries(
      servicesOf(this.store.view(), 's').map(({ spec }) => [nameOf(spec).slice(2), spec!.task!.container!.image]),
    )
}
