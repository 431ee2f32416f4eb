/**
 * The position of a backup in its repository, as in a hybrid logical clock: its time in ms, but at least one more than
 * that of every earlier backup. So those of older versions, which have only a time, are in the same order.
 */
export const sequenceOf = (
  backup: { readonly timeMs: number; readonly sequenceMin: number } | null | undefined,
): number => (backup ? Math.max(backup.timeMs, backup.sequenceMin) : 0)
