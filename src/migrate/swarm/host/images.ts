import { type Api, type Info, readState } from '../../daemon-api.js'
import { findDockerRoot } from '../../docker/data-root.js'
import { readDocker } from '../../docker/inventory.js'
import { makePlan } from '../../plan.js'
import { runPlan } from '../../run.js'

/**
 * Copies the images of these names from dockerd's files, which keeps their digests. dockerd may run, since it never changes
 * a layer. Resolves with the reasons of failures.
 */
export async function importImages(api: Api, dockerRoot: string, names: readonly string[]): Promise<string[]> {
  const all = await readDocker(await findDockerRoot(dockerRoot))
  const images = all.images.filter(({ id, tags, digests }) => [id, ...tags, ...digests].some((n) => names.includes(n)))
  const state = await readState(api, await api.get<Info>('/info'))
  const failures = all.left
    .filter(({ kind, name }) => kind === 'images' && (name === 'all' || names.includes(name)))
    .map(({ name, reason }) => `image ${name}: ${reason}`)
  const options = { only: ['images'], names: [], rename: false, refusals: new Map() } as const
  await runPlan(api, makePlan({ ...all, images }, state, options), {
    engine: all.engine,
    state,
    check: async () => {},
    onBegin: () => {},
    onBytes: () => {},
    onEnd: (step, reason) => void (reason !== null && failures.push(`image ${step.name}: ${reason}`)),
  })
  // The tag may have belonged to another image at an earlier run.
  const owners = new Map([...state.images].flatMap(([id, image]) => image.names.map((name) => [name, id] as const)))
  for (const { id, tags } of images)
    for (const name of tags.filter((tag) => names.includes(tag) && (owners.get(tag) ?? id) !== id)) {
      const at = name.lastIndexOf(':')
      await api.post(`/images/${id}/tag`, { query: { repo: name.slice(0, at), tag: name.slice(at + 1) } })
    }
  return failures
}
