import type { Completion, CompletionSource } from './values.js'

const STACKS: CompletionSource = async (cli) => {
  const { stackRows } = await import('../stack/remove.js')
  return (await stackRows(cli)).map(({ Name, Services }): Completion => [Name, `${Services} services`])
}

/** The arguments of each verb of `stack`, for completion. */
export const STACK_ARGUMENTS: Readonly<Record<string, readonly (CompletionSource | '...')[]>> = {
  'stack allow': [STACKS],
  'stack deploy': [STACKS],
  'stack grants': [STACKS],
  'stack history': [STACKS],
  'stack logs': [STACKS],
  'stack quota ls': [STACKS],
  'stack quota rm': [STACKS],
  'stack quota set': [STACKS],
  'stack revoke': [STACKS],
  'stack rollback': [STACKS],
  'stack status': [STACKS],
  'stack cancel': [STACKS],
  'stack wait': [STACKS],
  'stack ps': [STACKS],
  'stack rm': [STACKS, '...'],
  'stack services': [STACKS],
}
