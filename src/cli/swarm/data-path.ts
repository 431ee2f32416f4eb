// The flag `--data-path` of the commands that create, extend and update a swarm.
import { allowsClearText, CLEAR_TEXT_LABEL, type DataPathName } from '../../common/rules/data-path.js'
import type { Api } from '../api.js'
import { Exit } from '../command.js'

interface SwarmJson {
  readonly Version: { readonly Index: number }
  readonly Spec: { readonly Labels?: Readonly<Record<string, string>> }
}

/** Returns the fields of a swarm's specification that record the choice of VXLAN. For any other choice there are none. */
export const clearTextSpec = (requested: DataPathName | undefined, labels: object = {}): { Labels?: object } =>
  requested === 'vxlan' ? { Labels: { ...labels, [CLEAR_TEXT_LABEL]: 'true' } } : {}

/** Records in an existing swarm that its operator has chosen VXLAN. Idempotent. */
export async function acceptClearText(api: Api): Promise<void> {
  const { Version, Spec } = await api.get<SwarmJson>('/swarm')
  if (allowsClearText(Spec.Labels)) return
  const body = { ...Spec, ...clearTextSpec('vxlan', Spec.Labels) }
  await api.post('/swarm/update', { query: { version: Version.Index }, body })
}

/** Checks the flag against an existing swarm. @throws Exit if that has another data path */
export function requireDataPath(present: DataPathName, requested: DataPathName | undefined): void {
  if (requested !== undefined && requested !== present)
    throw new Exit(1, `the swarm's data path is ${present}, and cannot be changed: omit --data-path ${requested}`)
}
