/** Numbers of the requests and notices between nodes (docs/internals/formats/peer-frames.md); part of the wire format. */
export const RequestKind = {
  snapshotBegin: 1,
  snapshotChunk: 2,
  snapshotEnd: 3,
  sendState: 4,
  followerAhead: 5,
  snapshotUpdate: 6,
  forward: 10,
  join: 11,
  propose: 12,
  frozenState: 13,
  askShard: 14,
  versions: 15,
  cancelShardRead: 16,
  viewWarmth: 17,
  copiedRecords: 18,
  archive: 19,
  pause: 22,
  diskSpace: 24,
  diskLatency: 25,
  silence: 26,
  balance: 30,
  discover: 20,
  processes: 21,
  gateway: 40,
  report: 47,
  activity: 48,
} as const

export const NoticeKind = {
  stateDigest: 1,
  receiving: 2,
} as const
