import { access } from './access/index.js'
import { audit } from './audit/index.js'
import { availability } from './availability/index.js'
import { backups } from './backups/index.js'
import { stackWriter } from './control/index.js'
import { copies, stackEnv, stacks, stoppedDeploys } from './deploys/index.js'
import { failover } from './failover/index.js'
import type { Admission, ApiModules, Feature, FeatureApi, LoopModules } from './feature/index.js'
import { forecast } from './forecast/index.js'
import { gateway } from './gateway/index.js'
import { TagRecorder } from './images/index.js'
import { jobs } from './jobs/index.js'
import { labels } from './labels/index.js'
import { logRetention } from './log-retention/index.js'
import { maintenance } from './maintenance/index.js'
import { nodeReports } from './node-reports/index.js'
import { oneOff } from './one-off/index.js'
import { operations } from './operations/index.js'
import { projectTasks } from './project-tasks/index.js'
import { protection } from './protection/index.js'
import { quotas } from './quotas/index.js'
import { rebalance } from './rebalance/index.js'
import { registries } from './registries/index.js'
import { secretEnv } from './secrets/index.js'
import { stackPolicy } from './stack-policy/index.js'
import type { Term } from './term.js'
import { timeline } from './timeline/index.js'
import { usage } from './usage/index.js'
import { volumes } from './volumes/index.js'

const BY_NAME = {
  access,
  labels,
  secretEnv,
  // Copies come before the gateway, since their refusal explains the gateway's.
  copies,
  nodeReports,
  gateway,
  volumes,
  failover,
  protection,
  availability,
  forecast,
  backups,
  jobs,
  rebalance,
  projectTasks,
  maintenance,
  operations,
  usage,
  timeline,
  logRetention,
  stacks: stacks(({ store, clock }) => stackWriter(store, clock, ADMISSIONS)),
  stoppedDeploys,
  stackEnv,
  stackPolicy,
  quotas,
  oneOff,
  audit,
  registries,
}

/** The features' APIs, for the Engine API's routes. */
export type FeatureApis = {
  readonly [K in keyof typeof BY_NAME]: (typeof BY_NAME)[K] extends Feature<infer Api>
    ? Omit<Api, keyof FeatureApi>
    : never
}

/** The manager's features by name. Admission checks and problem rules run in this order. */
export const MANAGER_FEATURES: readonly (readonly [string, Feature])[] = Object.entries(BY_NAME)

export const ADMISSIONS: readonly Admission[] = MANAGER_FEATURES.flatMap(([, feature]) => feature.admission ?? [])

/** The features of one manager. */
export class RunningFeatures {
  readonly apis: FeatureApis
  readonly #apis = new Map<string, FeatureApi>()

  readonly #lookUpImage: ApiModules['lookUpImage']

  constructor(modules: ApiModules) {
    this.#lookUpImage = modules.lookUpImage
    for (const [name, { api }] of MANAGER_FEATURES) if (api) this.#apis.set(name, api.create(modules))
    this.apis = Object.fromEntries(this.#apis) as unknown as FeatureApis
  }

  handlers(name: string): ReturnType<FeatureApi['handlers']> {
    return this.#apis.get(name)!.handlers()
  }

  startLoops(modules: LoopModules, term: Term): void {
    for (const [name, feature] of MANAGER_FEATURES)
      term.add(name, ...(feature.startLoops?.(modules, this.#apis.get(name)) ?? []))
    term.add('images', new TagRecorder({ ...modules, lookUpImage: this.#lookUpImage }))
  }

  async stop(): Promise<void> {
    for (const api of this.#apis.values()) await api.stop?.()
  }
}
