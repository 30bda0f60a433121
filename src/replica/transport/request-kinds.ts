/**
 * Numbers of the requests and notices between nodes (docs/internals/formats/peer-frames.md); part of the wire format.
 * Requests 1 and 6 are retired; never reuse the numbers.
 */
export const RequestKind = {
  snapshotChunk: 2,
  snapshotEnd: 3,
  sendState: 4,
  followerAhead: 5,
  snapshotOpen: 7,
  snapshotCompare: 8,
  snapshotStatus: 9,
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
  indexFiles: 27,
  byteStream: 28,
  diskSpace: 24,
  diskLatency: 25,
  silence: 26,
  balance: 30,
  rebuildTurn: 31,
  filesProbe: 32,
  filesOffer: 33,
  filesPoll: 34,
  commitFrame: 35,
  cancelFrame: 36,
  discover: 20,
  processes: 21,
  gateway: 40,
  leader: 41,
  report: 47,
  activity: 48,
  recovery: 50,
  authenticate: 60,
} as const

export const NoticeKind = {
  stateDigest: 1,
  receiving: 2,
} as const
