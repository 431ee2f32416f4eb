import * as services from '#proto/buildkit'
import { type FileStat, type Method, Packet, PacketType } from '#proto/buildkit'
import { internal, ShoalError } from '../../common/errors.js'
import type { DuplexCall } from './duplex-call.js'

/**
 * The method that sends a directory to a client. The client uses the messages of a receiver, although the service is
 * declared the other way round.
 */
export const SEND_DIRECTORY: Method<Packet, Packet> = {
  ...services.FileSync.DiffCopy,
  path: services.FileSend.DiffCopy.path,
}

/** Files to send to a receiver. Paths are bytes, each as one character. */
export interface SentFiles {
  /** A directory comes before its contents; names are in the order of their bytes. */
  readonly entries: AsyncIterable<FileStat> | Iterable<FileStat>
  /** A file's contents in pieces. There are none for a file that cannot be read. */
  read(path: string): AsyncIterable<Uint8Array> | Iterable<Uint8Array>
}

/** Sends the list at once, and contents when the receiver asks for them. Resolves when it has all that it wants. */
export async function sendFiles(
  call: DuplexCall<Packet, Packet>,
  files: SentFiles,
  onBytes: (bytes: number) => void,
): Promise<void> {
  /** The paths by their position in the list. */
  const paths: Uint8Array[] = []
  const sendList = async (): Promise<void> => {
    for await (const stat of files.entries) {
      paths.push(stat.path)
      await call.send(Packet.create({ type: PacketType.STAT, stat }))
    }
    await call.send(Packet.create({ type: PacketType.STAT }))
  }
  const sendFile = async (id: number): Promise<void> => {
    const path = paths[id]
    if (!path) throw internal('transferBroken', `the receiver asked for file ${id}, and there is none`)
    for await (const data of files.read(Buffer.from(path).toString('latin1'))) {
      onBytes(data.length)
      await call.send(Packet.create({ type: PacketType.DATA, id, data }))
    }
    await call.send(Packet.create({ type: PacketType.DATA, id }))
  }
  let failure: { readonly reason: unknown } | null = null
  const fail = (reason: unknown): void => {
    if (failure) return
    failure = { reason }
    const data = Buffer.from(ShoalError.from(reason).message)
    void call.send(Packet.create({ type: PacketType.ERROR, data })).then(() => call.end())
  }
  void sendList().catch(fail)
  let sending = Promise.resolve()
  try {
    for await (const packets of call)
      for (const { type, id, data } of packets) {
        if (type === PacketType.ERROR)
          throw internal('clientFailed', `error from receiver: ${Buffer.from(data).toString()}`)
        if (type === PacketType.REQUEST) sending = sending.then(() => sendFile(id)).catch(fail)
        if (type !== PacketType.END) continue
        await call.send(Packet.create({ type: PacketType.END }))
        call.end()
      }
  } catch (caught) {
    throw (failure as { reason: unknown } | null)?.reason ?? caught
  }
  if (failure) throw (failure as { reason: unknown }).reason
}
