import { labelEntries } from '../../common/rules/domain-labels.js'
import { matchSecrets, parseSecretVariable, SECRET_ENV_LABEL } from '../../common/rules/secret-env.js'
import { Exit } from '../command.js'

type Json = Record<string, unknown>

interface ContainerJson {
  readonly Labels?: Readonly<Record<string, string>> | null
  readonly Secrets?: readonly { readonly SecretName: string; readonly File?: { readonly Name: string } }[] | null
}

/**
 * Applies --secret-env, --secret-env-add and --secret-env-rm to the label in a task template. Returns the names of the
 * secrets that the service does not mount yet.
 */
export function applySecretEnvFlags(template: Json, f: Json): string[] {
  const added = (f.secretEnv ?? f.secretEnvAdd ?? []) as string[]
  const removed = (f.secretEnvRm ?? []) as string[]
  if (added.length + removed.length === 0) return []
  const variables = added.map((text) => {
    const variable = parseSecretVariable(text)
    if (variable) return variable
    const flag = f.secretEnv ? '--secret-env' : '--secret-env-add'
    throw new Exit(125, `invalid argument "${text}" for "${flag}" flag: write VARIABLE=SECRET, such as API_KEY=api-key`)
  })
  const container = template.ContainerSpec as ContainerJson
  const { [SECRET_ENV_LABEL]: before = '', ...others } = container.Labels ?? {}
  const nameOf = (entry: string): string => entry.split('=', 1)[0]!
  const kept = labelEntries(before).filter((entry) => !removed.map(nameOf).includes(nameOf(entry)))
  // An entry keeps its position, so that the same flag again changes nothing.
  const value = [...new Map([...kept, ...added].map((entry) => [nameOf(entry), entry])).values()].join(',')
  template.ContainerSpec = { ...container, Labels: { ...others, ...(value && { [SECRET_ENV_LABEL]: value }) } }
  const mounted = (container.Secrets ?? []).map((s) => ({
    secretName: s.SecretName,
    target: { name: s.File?.Name ?? '' },
  }))
  return [...new Set(variables.map((v) => v.secretName))].filter(
    (name) => matchSecrets(mounted, name, others).length === 0,
  )
}
