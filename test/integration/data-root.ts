import { call, type LabHost, nodes, ok } from './support.js'

/** Kept data roots hold paths and addresses of this lab. */
export const KEPT_LAB = { name: 'idr', subnet: '10.92.42', managers: 1, workers: 0 }

/** What a daemon says of everything that it keeps: the same before a data root is put away and after it is opened again. */
export async function knownOf(h: LabHost): Promise<Record<string, unknown>> {
  const get = <T>(path: string): Promise<T> => call<T>(h.socket, 'GET', path)
  const sorted = (lines: readonly string[]): string[] => [...lines].sort()
  const named = async (path: string): Promise<string[]> =>
    sorted((await get<{ ID: string; Spec: { Name: string } }[]>(path)).map((x) => `${x.Spec.Name} ${x.ID}`))
  const containers =
    await get<{ Id: string; Names: string[]; Image: string; Command: string; Mounts: object[] }[]>(
      '/containers/json?all=1',
    )
  const images = await get<{ Id: string; RepoTags: string[]; Labels: object }[]>('/images/json')
  const networks = await get<{ Id: string; Name: string; IPAM: { Config: object[] | null } }[]>('/networks')
  const { Volumes } = await get<{ Volumes: { Name: string; Labels: object }[] }>('/volumes')
  return {
    id: await ok(h, 'info', '-f', '{{.ID}}'),
    containers: sorted(
      containers
        .filter((c) => !/^\/(svc|shop_)/.test(c.Names[0]!))
        .map((c) => JSON.stringify([c.Names, c.Id, c.Image, c.Command, c.Mounts])),
    ),
    images: sorted(images.map((i) => JSON.stringify([i.RepoTags, i.Id, i.Labels]))),
    networks: sorted(networks.map((n) => JSON.stringify([n.Name, n.Id, n.IPAM.Config]))),
    volumes: sorted(Volumes.map((v) => JSON.stringify([v.Name, v.Labels]))),
    plugins: sorted((await get<{ Name: string; Id: string }[]>('/plugins')).map((p) => `${p.Name} ${p.Id}`)),
    nodes: (await nodes(h)).map((n) => n.ID),
    services: await named('/services'),
    secrets: await named('/secrets'),
    configs: await named('/configs'),
  }
}
