import type { EngineClient } from '../../common/api/engine-client.js'
import type { ServiceSpecJson } from '../../common/api/service-spec.js'
import { stringifyJson } from '../../common/exact-json.js'
import { redactSecrets } from '../../common/redact.js'
import { ENGINE_PATHS, type RevisionView } from '../protocol.js'
import { HttpError } from './engine-calls.js'
import { visibleLabels } from './labels.js'
import { specChanges } from './spec-changes.js'

export const PARAMETERS: readonly string[] = [
  ...['service', 'node', 'task', 'volume', 'target', 'size', 'domain'],
  ...['since', 'until', 'kind', 'severity', 'search', 'limit', 'id', 'logs', 'incidents'],
]
/** No escapes and no dot segments, so that the engine sees the path that was checked. */
const PLAIN_PATH = /^(?:\/\w[\w.-]*)+$/

/** Reads one of `ENGINE_PATHS` for the page. Returns JSON without passwords and without environment variables. */
export async function readEngine(engine: EngineClient, path: string, query: URLSearchParams): Promise<string> {
  if (!PLAIN_PATH.test(path) || !ENGINE_PATHS.some((allowed) => allowed.test(path)))
    throw new HttpError(403, `the dashboard does not read ${path} of the Engine API`)
  const unknown = [...query.keys()].find((name) => !PARAMETERS.includes(name))
  if (unknown !== undefined)
    throw new HttpError(400, `unknown parameter ${stringifyJson(unknown)}: use ${PARAMETERS.join(', ')}`)
  const answer = await engine.get<unknown>(path, Object.fromEntries(query))
  return stringifyJson(visiblePart(path, answer), (key, value: unknown) => {
    if (key === 'Labels' && value) return visibleLabels(value as Record<string, string>)
    return typeof value === 'string' ? redactSecrets(value) : value
  })
}

function visiblePart(path: string, answer: unknown): unknown {
  if (path === '/networks') return (answer as { Id: string; Name: string }[]).map(({ Id, Name }) => ({ Id, Name }))
  if (!path.endsWith('/revisions')) return answer
  return (answer as readonly Revision[]).map((revision, i, all) => revisionView(revision, all[i - 1]))
}

interface Revision {
  readonly Revision: number
  readonly CreatedAt: string
  readonly Description: string
  /** Older daemons have none. */
  readonly Authors?: readonly string[]
  readonly Services: readonly ServiceSpecJson[]
}

/** A specification can have passwords in its environment, command, health check, mounts and log options. */
const revisionView = (
  { Revision, CreatedAt, Description, Authors, Services }: Revision,
  before?: Revision,
): RevisionView => ({
  Revision,
  CreatedAt,
  Description,
  Authors,
  Services: Services.map(({ Name, Mode, TaskTemplate }) => ({
    Name,
    Mode,
    TaskTemplate: { ContainerSpec: { Image: TaskTemplate?.ContainerSpec?.Image } },
  })),
  Changes: before
    ? serviceChanges(before.Services, Services)
    : Services.map(({ Name }) => ({ service: Name, kind: 'present', changes: [] })),
})

function serviceChanges(
  before: readonly ServiceSpecJson[],
  after: readonly ServiceSpecJson[],
): RevisionView['Changes'] {
  const names = [...new Set([...after, ...before].map(({ Name }) => Name))]
  return names.flatMap((service): RevisionView['Changes'] => {
    const [old, next] = [before, after].map((specs) => specs.find(({ Name }) => Name === service))
    if (!old || !next) return [{ service, kind: old ? 'removed' : 'added', changes: [] }]
    const changes = specChanges(old, next)
    return changes.length > 0 ? [{ service, kind: 'changed', changes }] : []
  })
}
