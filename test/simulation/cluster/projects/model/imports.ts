// What commands promise for an imported absolute path (docs/reference/projects.md, "Importing a path").
import { isAbsolute, mountsOf } from '../project.js'
import type { Command } from '../terminal.js'
import type { Contents } from './contents.js'
import type { StackModel } from './stack.js'

type Form = 'host' | 'volume' | null

/** The commands that may give a volume other data. */
const EXCHANGING = /--with-data|--volumes|^volume (restore|adopt|failover|rm|abandon)|^service rollback/

/** What all services have of the project's absolute path; null if none mounts it, they differ, or that is open. */
export function mountedForm(stack: StackModel): Form {
  const forms = [...stack.services.values()].flatMap((all) => {
    const own = all.map((r) => {
      const mount = r && mountsOf(r.service, r.definition).find(({ source }) => isAbsolute(source))
      return mount ? (r.settings.imported.includes(mount.source) ? 'volume' : 'host') : null
    })
    return own.some(Boolean) && !all.some((r) => r?.definition.kind === 'job') ? own : []
  })
  return new Set(forms).size === 1 ? forms[0]! : null
}

/** An import keeps all files, a failed one too. After it, the host's path and the volume each keep their own. */
export function afterImport(stack: StackModel, command: Command, before: { form: Form; data: Contents }): void {
  if (stack.releases.some(({ settings }) => settings.imported.length > 0)) stack.imported ??= {}
  const isChange = /^(deploy|stack (rollback|rm))/.test(command.line) || EXCHANGING.test(command.line)
  if (!stack.imported || !isChange || /--dry-run|--help/.test(command.line)) return
  const form = mountedForm(stack)
  const anyEarlier = stack.dataBetween(0, Infinity).or(before.data)
  if (!before.form || !form || EXCHANGING.test(command.line)) {
    stack.imported = {}
    stack.data = stack.data.or(anyEarlier, isAbsolute)
  } else if (form !== before.form) {
    const isCopied = form === 'volume' && command.args[0] === 'deploy'
    if (!isCopied) stack.data = stack.data.with(stack.imported[form] ?? anyEarlier, isAbsolute)
    stack.imported = { [before.form]: before.data }
  } else if (command.status !== 0)
    // The tasks of a failed deploy may have written to the other one.
    stack.imported = form === 'host' || command.rows > 0 ? {} : { host: stack.imported.host ?? anyEarlier }
}

/** Whether a write during a command has to be there afterwards. It may have gone to a path that the services have left. */
export const keepsRow = (stack: StackModel, { line, status, output }: Command, path: string): boolean =>
  !isAbsolute(path) ||
  stack.imported === null ||
  (line.startsWith('deploy') && status === 0 && mountedForm(stack) !== null && !output.includes('Remove '))
