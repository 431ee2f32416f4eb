// Finds the projects that were started through a symbolic link when Shoal still resolved the working directory.
import { ApiError } from '../../common/api/engine-client.js'
import { STACK_LABEL } from '../../common/rules/stack-label.js'
import { type Container, LABEL, type Project } from '../../compose/index.js'
import type { Api } from '../api.js'

type Identity = Pick<Project, 'name' | 'directory'>
type Labelled = { readonly Labels?: Readonly<Record<string, string>> | null }

/** The statuses of a daemon that has no such list for this user: it is no manager, it is dockerd, or the role is too low. */
const NO_LIST = [403, 404, 503]

/** Whether the daemon has the project as `resolved`, without the link, and not as `linked`. */
export async function existsOnlyResolved(
  api: Pick<Api, 'get'>,
  { linked, resolved }: Record<'linked' | 'resolved', Identity>,
): Promise<boolean> {
  const list = <T>(path: string, query?: Parameters<Api['get']>[1]): Promise<T | undefined> =>
    api.get<T>(path, query).catch((error: unknown) => {
      if (error instanceof ApiError && NO_LIST.includes(error.status)) return undefined
      throw error
    })
  const containersOf = async (name: string): Promise<Container[]> =>
    (await list<Container[]>('/containers/json', { all: true, filters: { label: [`${LABEL.project}=${name}`] } })) ?? []
  if (linked.name === resolved.name) {
    const directories = (await containersOf(linked.name)).map(({ Labels }) => Labels[LABEL.directory])
    return directories.includes(resolved.directory) && !directories.includes(linked.directory)
  }
  const [services = [], ...volumeLists] = await Promise.all([
    list<{ Spec: Labelled }[]>('/services', { filters: { label: [STACK_LABEL] } }),
    list<{ Volumes: Labelled[] | null }>('/shoal/volumes'),
    list<{ Volumes: Labelled[] | null }>('/volumes'),
  ])
  const objects = [...services.map(({ Spec }) => Spec), ...volumeLists.flatMap((body) => body?.Volumes ?? [])]
  const exists = async (name: string): Promise<boolean> =>
    objects.some(({ Labels }) => Labels?.[STACK_LABEL] === name || Labels?.[LABEL.project] === name) ||
    (await containersOf(name)).length > 0
  return (await exists(resolved.name)) && !(await exists(linked.name))
}
