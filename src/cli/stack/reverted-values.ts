// Finds the updates and rollbacks of secrets and configs that a deploy undoes with the content of the stack's files.
import type { Service } from '../../compose/stack/index.js'
import { type Api, ApiError } from '../api.js'
import { usedNames } from './references.js'
import { type FileStep, hasContent, type Stored } from './secrets-configs.js'

interface Version {
  readonly ID: string
  readonly Version: number
  readonly Name: string
  readonly Current: boolean
}

/** `deployed`: the stack's services before the deploy. */
export async function revertedValueWarnings(
  api: Api,
  files: readonly FileStep[],
  deployed: readonly Service[],
): Promise<string[]> {
  const used = new Set(deployed.flatMap((s) => usedNames(s.Spec)))
  const warnings = files.flatMap((file) =>
    (file.others ?? []).filter((s) => used.has(`${file.kind} ${s.Spec.Name}`)).map((s) => warningAbout(api, file, s)),
  )
  return (await Promise.all(warnings)).flat()
}

async function warningAbout(api: Api, file: FileStep, replaced: Stored): Promise<string[]> {
  const { kind, key } = file
  const versions = await versionsOf(api, kind, replaced.ID)
  const number = versions.find((v) => v.Current)?.Version ?? 1
  // A deploy has set the first version, and deploys update a certificate in place. New content for those undoes nothing.
  if ((number === 1 || file.isUpdate) && !(await isOtherVersion(api, file, versions))) return []
  const command = versions.some((v) => v.Version > number) ? 'rollback' : 'update'
  const origin = file.isUpdate && command === 'update' ? 'which is newer' : `which "${kind} ${command}" has set`
  return [
    `${kind} ${replaced.Spec.Name}: the stack's ${kind} ${key} replaces version ${number}, ${origin}. To keep that value, put it into the stack's files and deploy again`,
  ]
}

async function versionsOf(api: Api, kind: FileStep['kind'], id: string): Promise<Version[]> {
  try {
    return await api.get<Version[]>(`/shoal/${kind}s/${id}/versions`)
  } catch (e) {
    // dockerd does not have this route, and a deployer may not read the versions of an object that is only granted.
    if (e instanceof ApiError && (e.status === 404 || e.status === 403)) return []
    throw e
  }
}

async function isOtherVersion(api: Api, { kind, body }: FileStep, versions: readonly Version[]): Promise<boolean> {
  const matches = versions
    .filter((v) => !v.Current)
    .map(({ ID, Name }) => hasContent(api, kind, { ID, Spec: { Name, Labels: body.Labels ?? null } }, body.Data ?? ''))
  return (await Promise.all(matches)).includes(true)
}
