import { readBounded } from '../../common/bounded-read.js'
import { labelReference, TLS_LABEL } from '../../common/rules/domain-labels.js'
import type { Labels } from '../../common/rules/labels.js'
import type { Project } from '../../compose/index.js'
import { type FindFile, type Service, STACK } from '../../compose/stack/index.js'
import type { Api } from '../api.js'
import { Exit } from '../command.js'
import { payloadBytesMax } from '../secret/content.js'
import { usedIds } from '../secret/references.js'
import { allLabels, labelClaims } from './domain-claims.js'

type Kind = 'secret' | 'config'

/** A secret or config as the Engine API lists it. */
export interface Stored {
  readonly ID: string
  readonly Version: { readonly Index: number }
  readonly Spec: {
    readonly Name: string
    readonly Labels?: Readonly<Record<string, string>> | null
    /** The content, which only configs show. */
    readonly Data?: string
    readonly Templating?: { readonly Name: string } | null
  }
}

/** A version of a secret or config. A list has the oldest first. */
interface PayloadVersion {
  readonly ID: string
  readonly Version: number
  readonly Deployed: boolean
}

/** A secret or config of the project, and the object in the swarm that has its content or is to be created. */
export interface FileStep {
  readonly kind: Kind
  readonly key: string
  readonly name: string
  id: string | null
  readonly body: { readonly Name?: string; readonly Labels?: Labels; readonly Data?: string }
  /** Whether the managers keep the object's contents as versions of one name. */
  readonly hasVersions?: boolean
  readonly warning?: string
  /** The object exists with other content, and gets a new version. */
  readonly isUpdate?: boolean
  /** Whether the object is external and used by a service, but was not found. Its id is empty then. */
  readonly isMissing?: boolean
}

/**
 * Finds the objects of the swarm that have the files' content. With `writesVersions`, changed content becomes a new
 * version. For daemons without deployments it needs a new name, except for a certificate: s_token.v2 and so on.
 * `deployed`: the stack's services before the deploy.
 */
export async function chooseFiles(
  api: Api,
  p: Project,
  used: ReadonlySet<string>,
  deployed: readonly Service[],
  writesVersions = false,
): Promise<FileStep[]> {
  const kinds = [
    ['secret', p.secrets],
    ['config', p.configs],
  ] as const
  const steps = kinds.map(async ([kind, all]): Promise<FileStep[]> => {
    if (Object.keys(all).length === 0) return []
    const stored = await api.get<Stored[]>(`/${kind}s`)
    const chosen = Object.entries(all).map(async ([key, f]): Promise<FileStep[]> => {
      const name = f.name!
      if (!f.external) return [await choose(api, kind, key, { ...f, name }, p, { stored, deployed, writesVersions })]
      const hasName = (s: Stored): boolean => s.Spec.Name === name
      // A version is listed only if its name is asked for.
      const filters = JSON.stringify({ name: { [name]: true } })
      const found = stored.find(hasName) ?? (await api.get<Stored[]>(`/${kind}s`, { filters })).find(hasName)
      if (found) return [{ kind, key, name, id: found.ID, body: {} }]
      return used.has(`${kind} ${key}`) ? [{ kind, key, name, id: '', body: {}, isMissing: true }] : []
    })
    return (await Promise.all(chosen)).flat()
  })
  return (await Promise.all(steps)).flat()
}

const versionOf = (name: string, base: string): number =>
  name === base ? 1 : name.startsWith(`${base}.v`) ? Number(name.slice(base.length + 2)) || 0 : 0

async function choose(
  api: Api,
  kind: Kind,
  key: string,
  f: Project['secrets'][string] & { readonly name: string },
  p: Project,
  {
    stored,
    deployed,
    writesVersions,
  }: { readonly stored: readonly Stored[]; readonly deployed: readonly Service[]; readonly writesVersions: boolean },
): Promise<FileStep> {
  const Data = f.driver ? '' : contentOf(kind, key, f).toString('base64')
  if (Data === '' && !f.driver) {
    const source = f.file ? `the file ${f.file}` : f.environment ? `the variable ${f.environment}` : 'its content'
    throw new Exit(
      1,
      `the ${kind} ${key}: ${source} is empty, and a ${kind} needs at least one byte. Nothing was deployed.`,
    )
  }
  const body = {
    Labels: { ...f.labels, [STACK.namespace]: p.name },
    Data,
    ...(f.driver ? { Driver: { Name: f.driver, Options: f.driver_opts } } : {}),
    ...(f.template_driver ? { Templating: { Name: f.template_driver } } : {}),
  }
  const versions = stored
    .map((s) => ({ s, version: versionOf(s.Spec.Name, f.name) }))
    .filter(({ version }) => version > 0)
    .sort((a, b) => b.version - a.version)
  const step = (name: string, id: string | null = null): FileStep => ({
    kind,
    key,
    name,
    id,
    body: { Name: name, ...body },
    hasVersions: writesVersions,
  })
  const all = versions.map(({ s }) => s)
  // If two objects have the same content, the one that is mounted already is preferred, since it restarts no task.
  const mounted = new Set(all.length > 1 ? deployed.flatMap((s) => usedIds(s.Spec)) : [])
  for (const s of all.toSorted((a, b) => Number(mounted.has(b.ID)) - Number(mounted.has(a.ID)))) {
    const isAlike = (s.Spec.Templating?.Name ?? '') === (f.template_driver ?? '')
    if (isAlike && (await hasContent(api, kind, s, Data))) return step(s.Spec.Name, s.ID)
  }
  const present = all.find((s) => s.Spec.Name === f.name)
  const certificate = kind === 'secret' ? certificateChange(p, key, deployed) : null
  if (certificate === 'renewed' || (writesVersions && certificate === null)) {
    if (!present) return step(f.name)
    // The name may belong to another stack or to none, and then keeps its value.
    const own = certificate ? present : all.findLast((s) => s.Spec.Labels?.[STACK.namespace] === p.name)
    if (own)
      return {
        ...step(own.Spec.Name),
        isUpdate: true,
        warning: writesVersions ? await overwriteWarning(api, { kind, key, data: Data }, own) : '',
      }
  }
  return step(versions[0] ? `${f.name}.v${versions[0].version + 1}` : f.name)
}

/** Warns if the file brings back an earlier value, in place of one that no deploy has set. */
async function overwriteWarning(
  api: Api,
  { kind, key, data }: { readonly kind: Kind; readonly key: string; readonly data: string },
  { ID, Spec }: Stored,
): Promise<string> {
  const versions = await api.get<PayloadVersion[]>(`/shoal/${kind}s/${ID}/versions`)
  const current = versions.find((v) => v.ID === ID)
  if (!current || current.Deployed || versions.length === 1) return ''
  if (!(await mayBeEarlierValue(api, kind, versions, data))) return ''
  const command = current === versions.at(-1) ? 'update' : 'rollback'
  return `${kind} ${Spec.Name}: the stack's ${kind} ${key} replaces version ${current.Version}, which "${kind} ${command}" has set. To keep that value, put it into the stack's files and deploy again`
}

/** Whether a version has this content, or one that has been removed since the last deploy's may have had it. */
async function mayBeEarlierValue(
  api: Api,
  kind: Kind,
  versions: readonly PayloadVersion[],
  data: string,
): Promise<boolean> {
  const deployed = versions.findLast(({ Deployed }) => Deployed)?.Version ?? 0
  const later = versions.filter(({ Version }) => Version > deployed)
  if (later.some(({ Version }, i) => Version !== deployed + i + 1)) return true
  for (const { ID } of versions)
    if (await hasContent(api, kind, await api.get<Stored>(`/${kind}s/${ID}`), data)) return true
  return false
}

/**
 * Returns how a deploy changes a secret that is a domain's certificate, or null for any other secret. Managers refuse a
 * version that does not cover the present domains, so a deploy that renames or removes one has `replaced` the
 * certificate, and needs a new name.
 */
function certificateChange(p: Project, key: string, deployed: readonly Service[]): 'renewed' | 'replaced' | null {
  const namesSecret = (labels: Labels): boolean => {
    const name = labelReference(TLS_LABEL, labels[TLS_LABEL] ?? '')?.name
    return name !== undefined && (name === key || [name, `${p.name}_${name}`].includes(p.secrets[key]!.name!))
  }
  const before = deployed.map((s) => allLabels(s.Spec)).filter(namesSecret)
  const after = Object.values(p.services)
    .map((s): Labels => ({ ...s.labels, ...s.deploy?.labels }))
    .filter(namesSecret)
  const kept = new Set(after.flatMap(labelClaims).map((claim) => claim.name))
  if (before.flatMap(labelClaims).some((claim) => !kept.has(claim.name))) return 'replaced'
  return after.length > 0 ? 'renewed' : null
}

function contentOf(kind: Kind, key: string, f: Project['secrets'][string]): Buffer {
  if (f.content !== undefined) return Buffer.from(f.content)
  if (!f.file)
    throw new Exit(1, `the ${kind} ${key} takes its content from the variable ${f.environment}, which is not set`)
  try {
    return readBounded(f.file, payloadBytesMax(kind))
  } catch (e) {
    throw new Exit(1, `the ${kind} ${key}: ${(e as Error).message}`)
  }
}

/**
 * Whether an object has this content. Secrets cannot be read, but managers compare the content in an update before they
 * check its version. An update with version 0, which no object has, shows the difference without changing anything.
 */
export async function hasContent(api: Api, kind: Kind, s: Omit<Stored, 'Version'>, data: string): Promise<boolean> {
  if (kind === 'config') return (s.Spec.Data ?? '') === data
  if (data === '') return true
  try {
    const body = { Name: s.Spec.Name, Labels: s.Spec.Labels, Data: data }
    await api.post(`/secrets/${s.ID}/update`, { query: { version: 0 }, body })
    return true
  } catch (e) {
    const { message } = e as Error
    if (message.includes('only updates to Labels are allowed')) return false
    if (message.includes('out of sequence')) return true
    throw e
  }
}

/** Creates or updates a secret or config, and stores its id in the step. */
export const createFile = async (api: Api, step: FileStep): Promise<void> => {
  const path = step.isUpdate ? `/shoal/${step.kind}s/${encodeURIComponent(step.name)}/update` : `/${step.kind}s/create`
  step.id = (await api.post<{ ID: string }>(path, { body: step.body })).ID
}

/** Finds the objects for a specification. One that is not created yet has no id. */
export const finder =
  (steps: readonly FileStep[]): FindFile =>
  (kind, key) => {
    const step = steps.find((s) => s.kind === kind && s.key === key)
    if (!step) throw new Exit(1, `undefined ${kind} ${JSON.stringify(key)}`)
    return { id: step.id ?? '', name: step.name, hasVersions: step.hasVersions ?? false }
  }

/** Returns the name of a secret or config in the progress output. */
export const fileLabel = (s: FileStep): string => `${s.kind === 'secret' ? 'Secret' : 'Config'} ${s.name}`
