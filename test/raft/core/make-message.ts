import { draft, type Message, NONE } from '../../../src/raft/core/index.js'

/** Makes a complete message from the given fields and zero values. */
export const makeMessage = (fields: Partial<Message> & Pick<Message, 'type'>): Message => ({
  ...draft(fields.type, fields.to ?? NONE),
  ...fields,
})
