// The flags of `shoal deploy` for a sealed copy (docs/reference/copies.md).
import type { CopyRequestJson, ProjectCopyJson } from '../../common/api/project.js'
import type { PlanJson } from '../../common/api/project-plan.js'
import { DOMAIN_LABEL } from '../../common/rules/domain-labels.js'
import { nameInCopy, sealedLabels } from '../../common/rules/sealed-copy.js'
import { STACK_LABEL } from '../../common/rules/stack-label.js'
import type { Project } from '../../compose/index.js'
import { mapServices } from '../../compose/translate/index.js'
import type { Api } from '../api.js'
import { Exit } from '../command.js'
import type { CopyFlags, DataFlags } from './contract.js'
import { type DeployedStack, fetchDeployedStack } from './deployed-stack.js'
import { changedRoutes } from './domain-flags.js'
import type { CopySettings } from './sealed-project.js'

/** @throws Exit for flags that do not go together */
export function checkCopyFlags({ copyOf, point, data, takeOver, services = [], start }: DataFlags): void {
  if (copyOf === '') throw new Exit(1, '--copy-of needs the name of a stack')
  if (point !== undefined && !copyOf) throw new Exit(1, '--point chooses the data of a copy: add --copy-of STACK')
  if (copyOf && (services.length > 0 || start === false))
    throw new Exit(
      1,
      `--copy-of starts all services: leave out ${start === false ? '--no-start' : services.join(', ')}`,
    )
  if (copyOf && (data === 'empty' || takeOver))
    throw new Exit(1, `--copy-of takes the data of ${copyOf}: leave out ${takeOver ? '--take-over' : '--data empty'}`)
}

/** @throws Exit for a flag that a rehearsed deploy cannot honour */
export function checkRehearsalFlags({
  rehearse,
  skipCopy,
  rollback,
  copyOf,
  start,
}: DataFlags & { readonly rollback: boolean; readonly skipCopy?: boolean }): void {
  if (!rehearse && !skipCopy) return
  const flag = skipCopy ? '--skip-copy' : '--rehearse'
  if (rehearse === false) throw new Exit(1, '--skip-copy keeps the undo that --no-rehearse turns off: give only one')
  if (!rollback) throw new Exit(1, `${flag} rolls back an update that fails: leave out --no-rollback`)
  if (copyOf) throw new Exit(1, `${flag} ${skipCopy ? 'makes no' : 'makes its own'} copy: leave out --copy-of`)
  if (start === false) throw new Exit(1, `${flag} restarts all services: leave out --no-start`)
}

/** The settings that a copy has after this deploy. Null for a stack that is no copy. @throws Exit */
export function copySettings(project: Project, stored: ProjectCopyJson | null, flags: CopyFlags): CopySettings | null {
  const Source = flags.copyOf ?? stored?.Source
  if (Source === undefined) {
    if (!flags.open && !flags.domain) return null
    const remedy = flags.domain ? 'give a project its domain with "shoal protect --domain"' : 'leave it out'
    throw new Exit(
      1,
      `${flags.domain ? '--domain' : '--open'} is for a copy, and ${project.name} is none: add --copy-of STACK, or ${remedy}`,
    )
  }
  const withStored = mapServices(project, (service, name) => ({
    ...service,
    labels: sealedLabels(service.labels),
    deploy: { labels: { [DOMAIN_LABEL]: stored?.Domains[name] ?? '' } },
  }))
  const routes = [...changedRoutes({ ...withStored, disabled: {} }, flags.domain ?? [])]
  const all = Object.entries({
    ...stored?.Domains,
    ...Object.fromEntries(routes.map(([name, list]) => [name, list.join()])),
  })
  return {
    Source,
    // Fresh data is sealed, even if the former data was not.
    IsOpen: Boolean(flags.open || (stored?.IsOpen && !flags.copyOf)),
    Domains: Object.fromEntries(all.filter(([, value]) => value !== '')),
  }
}

/** The part of the deployment that the flags ask for; undefined without any. */
export function copyRequest(settings: CopySettings | null, flags: CopyFlags): CopyRequestJson | undefined {
  if (!settings || !(flags.copyOf || flags.open || flags.domain)) return undefined
  return { Source: flags.copyOf ?? '', Point: flags.point ?? '', Opens: flags.open ?? false, Domains: settings.Domains }
}

/**
 * Whether the data has to be copied by a deployment of its own. A writable path can be sent only to a volume that exists,
 * and only that volume tells which version of the path an earlier restore point has.
 */
export const copiesDataFirst = ({ copyOf, point }: CopyFlags, { Paths }: PlanJson): boolean =>
  Boolean(copyOf) && Paths.some(({ Kind, Action }) => Kind === 'volume' && (Action !== 'keep' || point !== undefined))

/** The stack as it is once it has the volumes of `source`, and no services. */
export async function fetchCopiedStack(api: Api, names: Record<'source' | 'stack', string>): Promise<DeployedStack> {
  const { volumes, homes } = await fetchDeployedStack(api, names.source)
  const others = [...volumes].filter(([, labels]) => labels[STACK_LABEL] !== names.stack)
  const copied = others
    .filter(([, labels]) => labels[STACK_LABEL] === names.source)
    .map(([name, labels]) => [nameInCopy(name, names), labels] as const)
  return { services: [], volumes: new Map([...others, ...copied]), homes }
}
