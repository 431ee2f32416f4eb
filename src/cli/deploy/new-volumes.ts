// The volumes that a failed deploy has created, and whose first user its rollback has stopped.
import { printable } from '../../common/printable.js'
import type { ServiceStep } from '../../compose/stack/index.js'
import { nameList } from '../polling.js'
import { mountsOfSpec } from '../stack/spec-mounts.js'
import type { DeployedStack } from './deployed-stack.js'

/**
 * Returns the lines that name those volumes, to be appended to the error. The images of MySQL, MariaDB and PostgreSQL
 * do not repeat a setup that was interrupted. Pure.
 */
export function unfinishedVolumesText(
  steps: readonly Pick<ServiceStep, 'do' | 'spec'>[],
  { before, after }: Record<'before' | 'after', DeployedStack>,
): string {
  const isLeft = (name: string): boolean => after.services.some(({ Spec }) => Spec.Name === name)
  return steps
    .filter((step) => step.do === 'create' && !isLeft(step.spec.Name))
    .flatMap(({ spec }) => {
      const written = mountsOfSpec(spec, 'volume').flatMap(({ Source, ReadOnly }) =>
        Source && !ReadOnly ? Source : [],
      )
      const names = [...new Set(written)].filter((name) => after.homes.has(name) && !before.homes.has(name))
      if (names.length === 0) return []
      return `The rollback has stopped ${spec.Name}, which may have been setting up its data in ${nameList(names)}. If it fails to start again, this discards that data: shoal volume rm --cluster ${names.join(' ')}`
    })
    .map((line) => `\n${printable(line)}`)
    .join('')
}
