import { compile, ROW } from '../../common/go-template.js'
import { invalid } from '../../common/index.js'
import type { Container } from '../container/container.js'

/** The container fields available to tag templates. */
type TagContext = Pick<
  Container['record'],
  'id' | 'name' | 'image' | 'imageReference' | 'path' | 'args' | 'createdMs'
> & {
  readonly config: { readonly Labels?: Record<string, string> | null; readonly Env?: readonly string[] | null }
  readonly hostConfig: { readonly LogConfig?: { readonly Config?: Record<string, string> | null } | null }
}

/** A map of Go's returns an empty text for every key that it lacks. */
const textMap = (entries: Readonly<Record<string, string>> | null | undefined): object =>
  new Proxy({ ...entries }, { get: (map, key) => (typeof key === 'string' ? (map[key] ?? '') : undefined) })

/** The fields of dockerd's logger.Info, which plugins receive. */
export const logInfo = (r: TagContext): object => ({
  Config: r.hostConfig.LogConfig?.Config ?? {},
  ContainerID: r.id,
  ContainerName: `/${r.name}`,
  ContainerEntrypoint: r.path,
  ContainerArgs: r.args,
  ContainerImageID: r.image,
  ContainerImageName: r.imageReference,
  ContainerCreated: new Date(r.createdMs).toISOString(),
  ContainerEnv: r.config.Env ?? [],
  ContainerLabels: r.config.Labels ?? {},
  LogPath: '',
  DaemonName: 'docker',
})

/** The same with its methods, for templates. */
function infoOf(r: TagContext): object {
  const id = r.image.replace('sha256:', '')
  return {
    [ROW]: true,
    ...logInfo(r),
    Config: textMap(r.hostConfig.LogConfig?.Config),
    ContainerLabels: textMap(r.config.Labels),
    Command: [r.path, ...r.args].join(' '),
    ID: r.id.slice(0, 12),
    FullID: r.id,
    Name: r.name,
    ImageID: id.slice(0, 12),
    ImageFullID: r.image,
    ImageName: r.imageReference,
  }
}

const SAMPLE: TagContext = {
  id: '0'.repeat(64),
  name: 'name',
  image: `sha256:${'0'.repeat(64)}`,
  imageReference: 'image:tag',
  path: 'command',
  args: [],
  createdMs: 0,
  config: {},
  hostConfig: {},
}

/** Checks a tag, which is a Go template, before the container is made. @throws invalid if it cannot work */
export function checkTag(tag: string): void {
  try {
    compile(tag)(infoOf(SAMPLE))
  } catch (cause) {
    const why = (cause as Error).message.replace('in type docker row', 'of a container')
    throw invalid('invalidLogOption', `log opt tag: "${tag}": ${why}`, { tag }, { cause })
  }
}

/** The tag of a container's lines. */
export const expandTag = (tag: string, { record }: Pick<Container, 'record'>): string => compile(tag)(infoOf(record))
