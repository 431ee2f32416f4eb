// Plans made by hand, as a frontend would make them.
import type {
  CopyItemSpec,
  CopyStep,
  ImageStep,
  LocalStep,
  Plan,
  RunMount,
  RunStep,
  Step,
  WorkdirStep,
} from '../../../src/build/graph.js'
import { hostPlatform } from '../../../src/runtime/index.js'

const platform = hostPlatform()
const common = { range: { start: 2, end: 2 }, ignoreCache: false }

export const image = (reference: string): ImageStep => ({
  ...common,
  kind: 'image',
  name: `FROM ${reference}`,
  reference,
  manifest: null,
  platform,
})

export const local = (over: Partial<LocalStep> = {}): LocalStep => ({
  ...common,
  kind: 'local',
  name: '[internal] load build context',
  folder: 'context',
  followPaths: null,
  excludePatterns: [],
  ...over,
})

export const run = (base: number | null, script: string, over: Partial<RunStep> = {}): RunStep => ({
  ...common,
  kind: 'run',
  name: `RUN ${script}`,
  base,
  args: ['/bin/sh', '-c', script],
  env: ['PATH=/bin'],
  proxyEnv: [],
  workingDir: '/',
  user: '',
  mounts: [],
  network: 'none',
  extraHosts: [],
  shmSizeBytes: null,
  ulimits: [],
  cgroupParent: '',
  platform,
  ...over,
})

export const path = (
  from: number | null,
  name: string,
  over: Partial<CopyItemSpec & { type: 'path' }> = {},
): CopyItemSpec => ({
  type: 'path',
  from,
  path: name,
  hasWildcards: true,
  unpacks: false,
  keepsParents: false,
  exclude: [],
  ...over,
})

export const copy = (
  base: number | null,
  items: readonly CopyItemSpec[],
  destination: string,
  over: Partial<CopyStep> = {},
): CopyStep => ({
  ...common,
  kind: 'copy',
  name: `COPY ${items.map((i) => (i.type === 'path' ? i.path : `<<${i.name}`)).join(' ')} ${destination}`,
  base,
  items,
  destination,
  chown: null,
  chmod: null,
  isLink: false,
  ...over,
})

export const workdir = (base: number | null, folder: string, user = ''): WorkdirStep => ({
  ...common,
  kind: 'workdir',
  name: `WORKDIR ${folder}`,
  base,
  path: folder,
  user,
})

export const bind = (from: number | null, source: string, target: string, isWritable = false): RunMount => ({
  type: 'bind',
  target,
  from,
  source,
  isWritable,
})

export const cacheMount = (id: string, over: Partial<Extract<RunMount, { type: 'cache' }>> = {}): RunMount => ({
  type: 'cache',
  target: `/cache/${id}`,
  id,
  sharing: 'shared',
  from: null,
  source: '',
  isWritable: true,
  mode: 0o755,
  uid: 0,
  gid: 0,
  ...over,
})

/** The last step is the target. `base`: history of the image that it begins with. */
export function plan(steps: readonly Step[], over: Partial<Plan> = {}): Plan {
  const layered = steps.filter((s) => s.kind === 'run' || s.kind === 'copy' || s.kind === 'workdir')
  return {
    steps,
    target: steps.length - 1,
    config: {
      architecture: platform.architecture,
      os: platform.os,
      config: { Env: ['PATH=/bin'], Cmd: ['sh'] },
      history: [
        ...(steps.some((s) => s.kind === 'image') ? [{ created: '2020-01-01T00:00:00Z', comment: 'imported' }] : []),
        ...layered.map((s) => ({ created_by: s.name, comment: 'buildkit.dockerfile.v0' })),
      ],
    },
    platform,
    file: { name: 'Dockerfile', text: 'FROM base\nRUN x\n' },
    ...over,
  }
}

/** All steps done anew. */
export const withoutCache = (p: Plan): Plan => ({ ...p, steps: p.steps.map((s) => ({ ...s, ignoreCache: true })) })
