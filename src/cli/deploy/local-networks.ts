import { LABEL, type Project } from '../../compose/index.js'
import type { Existing } from '../../compose/stack/index.js'
import type { Api } from '../api.js'

/**
 * Returns the project for the checks before a takeover. The local networks of `compose up` still have the names that the
 * overlay networks will get, so those are checked under other names.
 */
export async function withFreeNetworkNames(api: Api, project: Project): Promise<Project> {
  const existing = await api.get<Existing['networks']>('/networks')
  const local = existing.filter(({ Scope, Labels }) => Scope === 'local' && Labels?.[LABEL.project] === project.name)
  const networks = Object.entries(project.networks).map(([key, network], index) => {
    const isTaken = !network.external && local.some(({ Name }) => Name === network.name)
    return [key, isTaken ? { ...network, name: `${project.name}_overlay${index}` } : network]
  })
  return { ...project, networks: Object.fromEntries(networks) }
}
