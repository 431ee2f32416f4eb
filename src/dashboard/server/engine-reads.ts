import type { EngineClient } from '../../common/engine-client.js'
import { redactSecrets } from '../../common/redact.js'
import { ENGINE_PATHS } from '../protocol.js'
import { HttpError } from './engine-calls.js'
import type { ServiceSpecJson } from './engine-json.js'

const PARAMETERS: readonly string[] = ['service', 'node', 'task', 'volume', 'target', 'size']
/** No escapes and no dot segments, so that the engine sees the path that was checked. */
const PLAIN_PATH = /^(?:\/\w[\w.-]*)+$/

/** Reads one of `ENGINE_PATHS` for the page. Returns JSON without passwords and without environment variables. */
export async function readEngine(engine: EngineClient, path: string, query: URLSearchParams): Promise<string> {
  if (!PLAIN_PATH.test(path) || !ENGINE_PATHS.some((allowed) => allowed.test(path)))
    throw new HttpError(403, `the dashboard does not read ${path} of the Engine API`)
  const unknown = [...query.keys()].find((name) => !PARAMETERS.includes(name))
  if (unknown !== undefined)
    throw new HttpError(400, `unknown parameter ${JSON.stringify(unknown)}: use ${PARAMETERS.join(', ')}`)
  const answer = await engine.get<unknown>(path, Object.fromEntries(query))
  const visible = path.endsWith('/revisions') ? (answer as readonly Revision[]).map(revisionSummary) : answer
  return JSON.stringify(visible, (_, value: unknown) => (typeof value === 'string' ? redactSecrets(value) : value))
}

interface Revision {
  readonly Revision: number
  readonly CreatedAt: string
  readonly Description: string
  readonly Services: readonly ServiceSpecJson[]
}

/** A specification can have passwords in its environment, command, health check, mounts and log options. */
const revisionSummary = ({ Revision, CreatedAt, Description, Services }: Revision): Revision => ({
  Revision,
  CreatedAt,
  Description,
  Services: Services.map(({ Name, Mode, TaskTemplate }) => ({
    Name,
    Mode,
    TaskTemplate: { ContainerSpec: { Image: TaskTemplate?.ContainerSpec?.Image } },
  })),
})
