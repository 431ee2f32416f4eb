// SLSA's provenance as BuildKit writes it: https://slsa.dev/spec/v1.1/provenance and BuildKit's slsa-definitions.md.

import { type Plan, platformText, purlOf, type Statement, type Step } from '../../build/index.js'
import type { Clock } from '../../common/index.js'
import { withoutUrlCredentials } from '../../common/redact.js'
import { type Descriptor, hostPlatform } from '../../runtime/index.js'
import type { ProvenanceRequest } from './attestations.js'

/** What provenance is made from, for one result. */
export interface ProvenanceFacts {
  readonly plan: Plan
  /** The client's attributes, with all that it asked the frontend for. */
  readonly attributes: Readonly<Record<string, string>>
  readonly layers: readonly Descriptor[]
  readonly builderPlatform: string
  readonly invocation: string
  readonly startedMs: number
  readonly finishedMs: number
}

/** Options that do not affect the result, or that are recorded elsewhere. */
const OMITTED_ATTRIBUTES = new Set([
  'cgroup-parent',
  'image-resolve-mode',
  'platform',
  'cache-imports',
  'filename',
  'context',
])

function argsOf({ attributes }: ProvenanceFacts, isMin: boolean): Record<string, string> {
  const recorded = Object.entries(attributes).filter(([key]) => {
    if (OMITTED_ATTRIBUTES.has(key) || /^(?:attest|vcs|input-metadata|sharedkey):/.test(key)) return false
    return !(isMin && /^(?:build-arg|label):/.test(key))
  })
  return Object.fromEntries(recorded.map(([key, value]) => [key, withoutUrlCredentials(value)]))
}

const digestSet = (digest: string): object => {
  const [algorithm = '', hex = ''] = digest.split(':')
  return { digest: { [algorithm]: hex } }
}

/** The source of a step, if it comes from elsewhere and is identified by a digest or commit. */
function dependencyOf(step: Step): object[] {
  if (step.kind === 'image') {
    if (step.layers) return []
    // The name is like "[2/3] FROM docker.io/library/alpine:3@sha256:...".
    const [name = ''] = step.name.split(' ').at(-1)!.split('@')
    const uri = name.includes('://') ? name : purlOf('docker', name, step.platform)
    return [{ uri, ...digestSet(step.manifest?.digest ?? step.reference) }]
  }
  if (step.kind === 'http')
    return [{ uri: withoutUrlCredentials(step.url), ...(step.checksum ? digestSet(step.checksum) : {}) }]
  if (step.kind !== 'git') return []
  const commit = step.checksum ?? (/^[0-9a-f]{40}$/.test(step.ref) ? step.ref : null)
  return [
    {
      uri: `${withoutUrlCredentials(step.url)}${step.ref && `#${step.ref}`}`,
      ...(commit ? { digest: { sha1: commit } } : {}),
    },
  ]
}

const secretsOf = (plan: Plan, type: 'secret' | 'ssh'): object[] => {
  const mounts = plan.steps.flatMap((s) => (s.kind === 'run' ? s.mounts : []))
  const found = new Map(mounts.flatMap((m) => (m.type === type ? [[m.id, m] as const] : [])))
  return [...found.values()].map((m) => ({
    id: m.id,
    ...('isRequired' in m && m.isRequired ? {} : { optional: true }),
  }))
}

/** One step in terms of BuildKit's graph. Mounts are only described by their kind. */
function operationOf(step: Step): object {
  switch (step.kind) {
    case 'run':
      return {
        exec: {
          meta: {
            args: step.args.map(withoutUrlCredentials),
            env: step.env.map(withoutUrlCredentials),
            cwd: step.workingDir,
            ...(step.user ? { user: step.user } : {}),
          },
          mounts: step.mounts.map((m) => ({ dest: m.target, mountType: m.type })),
        },
      }
    case 'copy':
      return {
        file: {
          actions: step.items.map((i) => ({
            Action: { copy: { src: i.type === 'path' ? `/${i.path}` : i.name, dest: step.destination } },
          })),
        },
      }
    case 'workdir':
      return { file: { actions: [{ Action: { mkdir: { path: step.path, makeParents: true } } }] } }
    case 'image':
      return { source: { identifier: `docker-image://${step.reference}` } }
    case 'local':
      return { source: { identifier: `local://${step.folder}` } }
    default:
      return { source: { identifier: withoutUrlCredentials(step.url) } }
  }
}

function inputsOf(step: Step): string[] {
  const trees = [
    'base' in step ? step.base : null,
    ...(step.kind === 'copy' ? step.items.map((i) => (i.type === 'path' ? i.from : null)) : []),
    ...(step.kind === 'run' ? step.mounts.map((m) => ('from' in m ? m.from : null)) : []),
  ]
  return [...new Set(trees.filter((t) => t !== null))].map((t) => `step${t}:0`)
}

/** The build file, the steps that its lines became, and the layers of the result. */
function sourceOf({ plan, layers }: ProvenanceFacts): object {
  const lines = plan.steps.flatMap(({ range }, i) =>
    range
      ? [
          [
            `step${i}`,
            { locations: [{ ranges: [{ start: { line: range.start }, end: { line: range.end } }] }] },
          ] as const,
        ]
      : [],
  )
  const { name, text } = plan.file
  return {
    source: {
      locations: Object.fromEntries(lines),
      infos: [{ filename: name, language: 'Dockerfile', data: Buffer.from(text).toString('base64') }],
    },
    ...(plan.target === null ? {} : { layers: { [`step${plan.target}:0`]: [layers] } }),
  }
}

/** Provenance for a build that begins now. The returned function makes the statement once the layers are known. */
export function provenanceFor(
  { clock, ...about }: Pick<ProvenanceFacts, 'plan' | 'attributes' | 'invocation'> & { readonly clock: Clock },
  request: ProvenanceRequest,
): (layers: readonly Descriptor[]) => Statement {
  const facts = { ...about, builderPlatform: platformText(hostPlatform()), startedMs: clock.now() }
  return (layers) => provenanceOf({ ...facts, layers, finishedMs: clock.now() }, request)
}

/** The provenance statement. It never has values of secrets, since a plan has only their names. */
export function provenanceOf(facts: ProvenanceFacts, request: ProvenanceRequest): Statement {
  const { plan, attributes } = facts
  const { isMin } = request
  const steps = plan.steps.map((step, i) => ({
    id: `step${i}`,
    op: { Op: operationOf(step), platform: plan.platform },
    inputs: inputsOf(step),
  }))
  const vcs = Object.entries(attributes).flatMap(([key, value]) =>
    key.startsWith('vcs:') && value !== '' ? [[key.slice('vcs:'.length), withoutUrlCredentials(value)]] : [],
  )
  const locals = plan.steps.flatMap((s) => (s.kind === 'local' ? [{ name: s.folder }] : []))
  const context = attributes.context ?? ''
  const configSource = {
    ...(context === '' ? {} : { uri: withoutUrlCredentials(context) }),
    path: attributes.filename || plan.file.name,
  }
  const parameters = {
    frontend: 'dockerfile.v0',
    args: argsOf(facts, isMin),
    ...(isMin ? {} : { secrets: secretsOf(plan, 'secret'), ssh: secretsOf(plan, 'ssh') }),
    locals: [...locals, ...(context === '' ? [{ name: 'dockerfile' }] : [])],
  }
  const dependencies = [...new Map(plan.steps.flatMap(dependencyOf).map((d) => [JSON.stringify(d), d])).values()]
  const metadata = {
    ...(vcs.length > 0 ? { vcs: Object.fromEntries(vcs) } : {}),
    ...(isMin ? {} : sourceOf(facts)),
  }
  const buildConfig = isMin ? {} : { buildConfig: { llbDefinition: steps } }
  const hasAllArgs = !isMin || !Object.keys(attributes).some((key) => /^(?:build-arg|label):/.test(key))
  const times = { started: new Date(facts.startedMs).toISOString(), finished: new Date(facts.finishedMs).toISOString() }
  const common = { ...facts, request, configSource, parameters, dependencies, metadata, buildConfig, hasAllArgs, times }
  return request.version === 'v1' ? asVersion1(common) : asVersion02(common)
}

interface PredicateInput extends ProvenanceFacts {
  readonly request: ProvenanceRequest
  readonly configSource: { readonly uri?: string; readonly path: string }
  readonly parameters: object
  readonly dependencies: readonly object[]
  readonly metadata: object
  readonly buildConfig: object
  readonly hasAllArgs: boolean
  readonly times: { readonly started: string; readonly finished: string }
}

const asVersion1 = (p: PredicateInput): Statement => ({
  _type: 'https://in-toto.io/Statement/v1',
  predicateType: 'https://slsa.dev/provenance/v1',
  predicate: {
    buildDefinition: {
      buildType: 'https://github.com/moby/buildkit/blob/master/docs/attestations/slsa-definitions.md',
      externalParameters: { configSource: p.configSource, request: p.parameters },
      internalParameters: { builderPlatform: p.builderPlatform, ...p.buildConfig },
      resolvedDependencies: p.dependencies,
    },
    runDetails: {
      builder: { id: p.request.builderId },
      metadata: {
        invocationId: p.invocation,
        startedOn: p.times.started,
        finishedOn: p.times.finished,
        buildkit_metadata: p.metadata,
        // Files of a client are recorded without a digest.
        buildkit_completeness: { request: p.hasAllArgs, resolvedDependencies: false },
        ...(p.request.isReproducible ? { buildkit_reproducible: true } : {}),
      },
    },
  },
})

const asVersion02 = (p: PredicateInput): Statement => ({
  _type: 'https://in-toto.io/Statement/v0.1',
  predicateType: 'https://slsa.dev/provenance/v0.2',
  predicate: {
    builder: { id: p.request.builderId },
    buildType: 'https://mobyproject.org/buildkit@v1',
    materials: p.dependencies,
    invocation: {
      configSource: { ...(p.configSource.uri ? { uri: p.configSource.uri } : {}), entryPoint: p.configSource.path },
      parameters: p.parameters,
      environment: { platform: p.builderPlatform },
    },
    ...p.buildConfig,
    metadata: {
      buildInvocationID: p.invocation,
      buildStartedOn: p.times.started,
      buildFinishedOn: p.times.finished,
      completeness: { parameters: p.hasAllArgs, environment: true, materials: false },
      reproducible: p.request.isReproducible,
      'https://mobyproject.org/buildkit@v1#metadata': p.metadata,
    },
  },
})
