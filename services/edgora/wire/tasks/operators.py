"""The operators of the runtime `onnx`, so that a client can refuse a model without having the runtime.

Tests compare the lists with the runtime itself.
"""

from collections.abc import Mapping, Sequence
from typing import Final

IR_VERSION: Final = 13
"""The newest version of the file format."""
OPSETS: Final[Mapping[str, int]] = {"": 26, "ai.onnx.ml": 5, "com.microsoft": 1}
"""The newest version of each domain. ONNX's own domain is "", which a model may also call "ai.onnx"."""

_EXPANDED: Final = """
    Bernoulli CastLike CenterCropPad Constant GroupNormalization HardSwish Mish NegativeLogLikelihoodLoss
    SequenceMap SoftmaxCrossEntropyLoss Swish
"""
_STANDARD: Final = """
    Abs Acos Acosh Add Affine AffineGrid And ArgMax ArgMin Asin Asinh Atan Atanh Attention AveragePool
    BatchNormalization BitCast BitShift BitwiseAnd BitwiseNot BitwiseOr BitwiseXor BlackmanWindow Cast Ceil Celu
    Clip Col2Im Compress Concat ConcatFromSequence ConstantOfShape Conv ConvInteger ConvTranspose Cos Cosh Crop
    CumProd CumSum DFT DeformConv DepthToSpace DequantizeLinear Det Div Dropout DynamicQuantizeLinear DynamicSlice
    Einsum Elu Equal Erf Exp Expand EyeLike Flatten Floor GRU Gather GatherElements GatherND Gelu Gemm
    GlobalAveragePool GlobalLpPool GlobalMaxPool Greater GreaterOrEqual GridSample HammingWindow HannWindow
    HardSigmoid Hardmax Identity If ImageScaler InstanceNormalization IsInf IsNaN LRN LSTM LayerNormalization
    LeakyRelu Less LessOrEqual Log LogSoftmax Loop LpNormalization LpPool MatMul MatMulInteger Max MaxPool
    MaxRoiPool MaxUnpool Mean MeanVarianceNormalization MelWeightMatrix MemcpyFromHost MemcpyToHost Min Mod Mul
    Multinomial Neg NonMaxSuppression NonZero Not OneHot Optional OptionalGetElement OptionalHasElement Or PRelu Pad
    ParametricSoftplus Pow QLinearConv QLinearMatMul QuantizeLinear RMSNormalization RNN RandomNormal
    RandomNormalLike RandomUniform RandomUniformLike Range Reciprocal ReduceL1 ReduceL2 ReduceLogSum ReduceLogSumExp
    ReduceMax ReduceMean ReduceMin ReduceProd ReduceSum ReduceSumSquare RegexFullMatch Relu Reshape Resize
    ReverseSequence RoiAlign RotaryEmbedding Round STFT Scale ScaledTanh Scan Scatter ScatterElements ScatterND Selu
    SequenceAt SequenceConstruct SequenceEmpty SequenceErase SequenceInsert SequenceLength Shape Shrink Sigmoid Sign
    SimplifiedLayerNormalization Sin Sinh Size Slice Softmax Softplus Softsign SpaceToDepth Split SplitToSequence
    Sqrt Squeeze StringConcat StringNormalizer StringSplit Sub Sum Tan Tanh TensorScatter TfIdfVectorizer
    ThresholdedRelu Tile TopK Transpose Trilu Unique Unsqueeze Upsample Where Xor
"""
_MACHINE_LEARNING: Final = """
    ArrayFeatureExtractor Binarizer CastMap CategoryMapper DictVectorizer FeatureVectorizer Imputer LabelEncoder
    LinearClassifier LinearRegressor Normalizer OneHotEncoder SVMClassifier SVMRegressor Scaler TreeEnsemble
    TreeEnsembleClassifier TreeEnsembleRegressor ZipMap
"""
_MICROSOFT: Final = """
    Attention AttnLSTM BeamSearch BiasGelu BifurcationDetector BranchwiseRMSNorm CDist CausalConvWithState
    ConvTransposeWithDynamicPads CropAndResize DecoderMaskedMultiHeadAttention DequantizeLinear DynamicQuantizeLSTM
    DynamicQuantizeMatMul DynamicTimeWarping EmbedLayerNormalization EngramGate ExpandDims FastGelu FusedConv
    FusedGemm FusedMatMul GatedAdd GatedRMSNorm GatherBlockQuantized GatherND Gelu GreedySearch GridSample
    GroupQueryAttention HyperConnectionPostMix HyperConnectionPreMix Inverse LinearAttention LinearAttentionGate
    MRotaryEmbedding MatMulBnb4 MatMulFpQ4 MatMulInteger16 MatMulIntegerToFloat MatMulNBits MaxpoolWithMask MoE
    MultiHeadAttention MurmurHash3 NGramHashMapping NGramRepeatBlock NhwcMaxPool Pad QAttention
    QEmbedLayerNormalization QGemm QLinearAdd QLinearAveragePool QLinearConcat QLinearConv QLinearGlobalAveragePool
    QLinearLeakyRelu QLinearMul QLinearSigmoid QLinearSoftmax QLinearWhere QMoE QuantizeLinear QuickGelu Range
    RotaryEmbedding SampleOp Sampling ScaledSiLU SkipLayerNormalization SkipSimplifiedLayerNormalization
    SparseAttention SparseToDenseMatMul Tokenizer TransposeMatMul Trilu UnfoldTensor Unique VarlenNGramHashMapping
    WhisperBeamSearch WordConvEmbedding
"""

EXPANDED: Final = frozenset(_EXPANDED.split())
"""The operators without a kernel of their own, which loading replaces by others."""
OPERATORS: Final[Mapping[str, frozenset[str]]] = {
    "": EXPANDED.union(_STANDARD.split()),
    "ai.onnx.ml": frozenset(_MACHINE_LEARNING.split()),
    "com.microsoft": frozenset(_MICROSOFT.split()),
}
"""By domain."""
_UP_TO_21: Final = """
    Bernoulli GlobalLpPool MaxRoiPool Multinomial RandomNormal RandomNormalLike RandomUniform RandomUniformLike RoiAlign
"""
LAST_OPSET: Final[Mapping[str, int]] = {**dict.fromkeys(_UP_TO_21.split(), 21), "Swish": 24}
"""ONNX's own operators that the runtime has only up to this opset."""
_LACKING: Final = {
    "float64": """
        Acos Acosh Asin Asinh Atan Atanh AveragePool Conv ConvTranspose Cosh Det Erf GlobalAveragePool GlobalLpPool
        GlobalMaxPool Hardmax InstanceNormalization LRN LpPool MaxRoiPool MaxUnpool Mean MeanVarianceNormalization
        Multinomial RNN Sinh Tan
    """,
    "float64 int8 uint8 int16 uint16 int32 uint32 int64 uint64 bool": "Col2Im",
    "float64 int8 uint8 int16 uint16 uint32 uint64": "OneHot",
    "float64 int8 int16 uint16 uint32 uint64": "NonZero",
    "float64 int16 uint16 uint32 int64 uint64 bool": "Resize",
    "int8 uint8 int16 uint16 int32 uint32 int64 uint64 bool": "GridSample",
    "int8 uint8 int16 uint16 uint32 uint64": "Einsum SplitToSequence Trilu",
    "int8 uint8 int16 uint16 uint32 bool": "EyeLike",
    "uint8 int16 uint16 int32 uint32 uint64 bool": "Unique",
    "int16 uint16": "Max Min Pad",
    "int16 uint16 uint32 uint64": "ArgMax ArgMin",
    "int16 uint16 int32 uint32 int64 uint64 bool": "DepthToSpace SpaceToDepth",
    "uint16 uint32 uint64": "TopK",
    "int32 uint32 int64 uint64": "Gemm",
    "uint32 uint64": "CumSum ReduceL1 ReduceL2 ReduceMax ReduceMean ReduceMin ReduceProd ReduceSum ReduceSumSquare",
    "int16": "Relu",
    "uint64": "PRelu",
    "bool": "BitCast",
}
LACKED_TYPES: Final[Mapping[str, Sequence[str]]] = {
    name: types.split() for types, names in _LACKING.items() for name in names.split()
}
"""For ONNX's own operators, the types of the first input that the standard allows and the runtime does not.

A type that works in some opset, or with some attributes, is left out: Elu of float64 loads in opset 18 alone.
"""
