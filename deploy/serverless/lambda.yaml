# For `sam deploy`. The folder `function` has the `elacsym` of `deploy/release --manylinux 2_28` for x86-64, and an executable
# `bootstrap` of two lines:
#
#   #!/bin/sh
#   exec ./elacsym serve
#
# Schedule `elacsym maintain` elsewhere, such as in an ECS task. See docs/guides/scale-to-zero.md.
Transform: AWS::Serverless-2016-10-31
Parameters:
  Bucket: {Type: String}
  KeyDigests: {Type: String}
  AdapterLayer: {Type: String, Description: The ARN of the layer of the AWS Lambda Web Adapter}
Resources:
  Elacsym:
    Type: AWS::Serverless::Function
    Properties:
      CodeUri: function
      Runtime: provided.al2023
      Handler: bootstrap
      Layers: [{Ref: AdapterLayer}]
      MemorySize: 1024
      Timeout: 60
      EphemeralStorage: {Size: 512}
      # A buffered response ends at 6 MB, and no feed could stay open. The adapter's mode below must be the same.
      FunctionUrlConfig: {AuthType: NONE, InvokeMode: RESPONSE_STREAM}
      Policies: [{S3CrudPolicy: {BucketName: {Ref: Bucket}}}]
      Environment:
        Variables:
          PORT: "8080"
          AWS_LWA_INVOKE_MODE: response_stream
          AWS_LWA_READINESS_CHECK_PATH: /ready
          ELACSYM_STORAGE__URL: {Fn::Sub: "s3://${Bucket}/search"}
          ELACSYM_SERVER__SCALE_TO_ZERO: "true"
          ELACSYM_SERVER__GRPC: "off"
          ELACSYM_SERVER__MAX_SPOOL_SIZE: 256MiB
          ELACSYM_AUTH__KEY_DIGESTS: {Ref: KeyDigests}
          ELACSYM_CACHE__MEMORY: 256MiB
