"""Ranks documents with bm25s and snowballstemmer, which share no code with Holdfast.

For each set of deleted documents and each query, prints the ten best hits and all that tie with the last.
"""
import json
import sys

import bm25s
import numpy
import snowballstemmer
from bm25s.stopwords import STOPWORDS_EN

K1 = 1.2
task = json.load(sys.stdin)


def analyze(texts):
    # Milvus removes stop words after stemming; bm25s would remove them before.
    stemmed = bm25s.tokenize(texts, token_pattern=r"[^\W_]+", stopwords=[], stemmer=snowballstemmer.stemmer("english"),
                             return_ids=False, show_progress=False)
    stop_words = set(STOPWORDS_EN)
    return [[term for term in terms if term not in stop_words] for terms in stemmed]


def rank(deleted):
    keys = [key for key in range(len(documents)) if key not in deleted]
    index = bm25s.BM25(method="lucene", k1=K1, b=0.75, dtype="float64")
    index.index([documents[key] for key in keys], show_progress=False)
    for terms in queries:
        # Lucene omits the constant factor k1 + 1.
        scores = index.get_scores(terms) * (K1 + 1) if terms else numpy.zeros(len(keys))
        tenth = numpy.partition(scores, -10)[-10]
        yield [[keys[at], scores[at]] for at in numpy.flatnonzero((scores > 0) & (scores >= tenth * (1 - 1e-5)))]


documents, queries = analyze(task["documents"]), analyze(task["queries"])
json.dump([list(rank(set(deleted))) for deleted in task["deletions"]], sys.stdout)
